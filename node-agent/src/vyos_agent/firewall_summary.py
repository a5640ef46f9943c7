"""What the sync process tells the daemon about the administrator's part of the nftables ruleset.

The members of a gateway compare the digests, to report a standby whose firewall differs from the owner's.
"""

from __future__ import annotations

import glob
import hashlib

import msgspec

OWN_TABLES = "vyos-"
"""The name prefix of the daemon's heartbeat tables and fence tables."""
DIGEST_METHOD = 4
"""Increase this with any change that gives the same ruleset another digest, such as a new entry in `firewall.IGNORED`.
Members compare only digests of the same method."""
FORWARD_CHAINS = ("chain ip filter FORWARD", "chain ip6 filter FORWARD")
"""The chains of iptables whose policy Docker sets to DROP when it turns forwarding on."""


class RuleSummary(msgspec.Struct, frozen=True):
    """A rule that names an interface or does source NAT."""

    interfaces: frozenset[str]
    """The interfaces that the rule names, such as eth1 or eth1*. A link group counts as *."""
    constants: frozenset[bytes]
    """The addresses, ports and other values that the rule compares or assigns."""
    source_nat: bool
    uses_conntrack: bool


class Firewall(msgspec.Struct, frozen=True):
    """A ruleset. The keys are names as `nft list` takes them, such as "chain inet gateway forward"."""

    digests: dict[str, bytes] = {}
    rules: dict[str, list[RuleSummary]] = {}
    """The rules of each IP chain."""
    large_sets: list[str] = []
    """The sets and maps whose elements are too many to be read, and so are not compared."""
    forward_rules: dict[str, bytes] = {}
    """The digest, without the policy, of each of FORWARD_CHAINS that has rules."""

    def without_forward_policy(self) -> Firewall:
        """Return the ruleset with digests that do not depend on the policies of FORWARD_CHAINS."""
        others = {title: value for title, value in self.digests.items() if title not in FORWARD_CHAINS}
        return msgspec.structs.replace(self, digests=others | self.forward_rules)

    @property
    def digest(self) -> bytes:
        """The digest of the whole ruleset."""
        return digest(sorted(self.digests.values()))


def ignoring_entry(title: str) -> str:
    """Return the entry of `spec.ignoredChains` that ignores only this key of `Firewall.digests`: TABLE/NAME."""
    _, _, table, name = title.split(" ", 3)
    return glob.escape(f"{table}/{name}")


def digest(value: object) -> bytes:
    """Return an 8-byte hash of a value made of lists, tuples, dictionaries, strings, bytes and numbers."""
    return hashlib.blake2b(ascii(value).encode(), digest_size=8).digest()
