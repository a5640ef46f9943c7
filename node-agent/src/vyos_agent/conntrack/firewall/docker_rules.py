"""Recognize the rules that Docker adds to the built-in chains of iptables, beside the administrator's. Pure.

They differ between two routers that run the same Compose file: bridges get random names, and containers get their
addresses in the order in which they start. They have no comment, so they are known by their form (Docker 20.10 and 28).
"""

from __future__ import annotations

from collections.abc import Iterable

from vyos_agent.conntrack.firewall import nft_rule
from vyos_agent.conntrack.firewall.nft_rule import GENERATED_BRIDGE, NftRule

OWN_CHAINS = ("DOCKER", "DOCKER-FORWARD", "DOCKER-ISOLATION-STAGE-2")
"""The chains of the tables filter and nat that show which bridges and addresses are Docker's."""
_FORWARD_FORMS = ("-o -m conntrack -j ACCEPT", "-i ! -o -j ACCEPT", "-i -o -j ACCEPT", "-i -o -j DROP")
"""What Docker before 28 adds to FORWARD for a bridge, as `nft_rule.form` writes it."""


class DockerRules:
    """Docker's rules of one IP version. `own_rules` are those of OWN_CHAINS."""

    def __init__(self, own_rules: Iterable[NftRule]) -> None:
        self._bridges: set[str] = set()
        self._dnat_targets = bytearray()
        for rule in own_rules:  # one at a time, because each port of a published range has its own rules
            self._bridges.update(() if rule.compared else rule.interfaces)
            targets = (operands for name, operands in rule.expressions if name == "target")
            self._dnat_targets += b"".join(value for operands in targets for value in operands.values())

    def has(self, table: str, chain: str, rule: NftRule) -> bool:
        """Return whether Docker has added this rule to the chain."""
        bridges = {name for name in rule.interfaces if name in self._bridges or GENERATED_BRIDGE.fullmatch(name)}
        names_only_bridges = bool(bridges) and bridges == rule.interfaces
        addresses = [value for value in rule.compared if len(value) in (4, 16)]
        form = nft_rule.form(rule)
        if (table, chain) == ("filter", "FORWARD"):
            return names_only_bridges and not rule.compared and form in _FORWARD_FORMS
        if (table, chain) == ("nat", "POSTROUTING") and rule.source_nat:
            # -s CONTAINER -d CONTAINER --dport 80
            is_hairpin = len(addresses) == 2 and addresses[0] == addresses[1] and addresses[0] in self._dnat_targets
            is_outbound = form == "! -o" and len(rule.compared) == 1  # -s SUBNET ! -o BRIDGE
            is_from_host = form == "-o -m addrtype" and not rule.compared  # -o BRIDGE -m addrtype --src-type LOCAL
            return is_hairpin or (names_only_bridges and (is_outbound or is_from_host))
        if (table, chain) == ("raw", "PREROUTING") and form == "! -i -j DROP":
            # -d CONTAINER ! -i BRIDGE, or -d 127.0.0.1 ! -i lo --dport 80
            is_loopback_port = bool(self._dnat_targets) and rule.interfaces == {"lo"} and len(rule.compared) > 1
            return len(addresses) == 1 and (names_only_bridges or (is_loopback_port and addresses[0][0] == 127))
        return False
