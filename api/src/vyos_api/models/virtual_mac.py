"""The model of a group's virtual MAC address (`spec.groups[].virtualMAC`)."""

from __future__ import annotations

import hashlib
from typing import Annotated, ClassVar

from pydantic import Field

from vyos_api.agent.node_config import VRRP_MACS
from vyos_api.schema.cel_rules import Rule
from vyos_api.schema.field_types import ApiModel, Satisfies, matches

DERIVED = "02:76"
"""The prefix of a generated MAC address: locally administered and unicast (IEEE 802c), then 'v'."""


class VirtualMac(ApiModel):
    """A MAC address that moves with the group, so that the neighbors' ARP and NDP entries stay valid."""

    vrid: Annotated[int, Field(ge=1, le=255)] | None = None
    """Use the MAC addresses of this VRRP virtual router (RFC 9568): one for IPv4, and one for IPv6."""
    address: (
        Annotated[
            str,
            Field(max_length=17),
            Satisfies(
                matches(
                    "^[0-9a-fA-F][02468aceACE](:[0-9a-fA-F]{2}){5}$",
                    "address must be a unicast MAC address, such as 02:00:00:12:34:56",
                ),
                Rule(
                    cel="self != '00:00:00:00:00:00'",
                    message="address must not be all zeros",
                    holds=lambda text: text != "00:00:00:00:00:00",
                ),
            ),
        ]
        | None
    ) = None
    """Use this MAC address, such as one that a provider has assigned."""

    rules: ClassVar[tuple[Rule, ...]] = (
        Rule(
            cel="!has(self.vrid) || !has(self.address)",
            message="at most one of vrid and address can be set",
            holds=lambda mac: mac.vrid is None or mac.address is None,
        ),
    )

    def rendered(self, cluster: str, group: str, ip: str) -> str:
        """Return the MAC address for an address or a network of a group, in lower case."""
        if self.vrid is not None:
            version = 6 if ":" in ip else 4
            return f"{VRRP_MACS[version]}{self.vrid:02x}"
        if self.address:
            return self.address.lower()
        digest = hashlib.sha256(f"{cluster}/{group}".encode()).digest()
        return f"{DERIVED}:{digest[:4].hex(':')}"
