"""Build the text of a keepalived.conf."""

from __future__ import annotations

GLOBAL = "global_defs {\nvrrp_version 3\nscript_user root\n}\n"
PRIORITIES = "@r1 priority 150\n@r2 priority 100\n@r3 priority 50"


def block(name: str, *lines: str) -> str:
    return "\n".join([f"{name} {{", *lines, "}\n"])


def instance(
    *options: str, vrid: int = 1, link: int = 0, address: str | None = None, priorities: str = PRIORITIES
) -> str:
    addresses = block("virtual_ipaddress", address or f"192.168.{link}.10{vrid}/24")
    basics = (f"interface eth{link}", f"virtual_router_id {vrid}", "advert_int 0.2", priorities)
    return block(f"vrrp_instance V{vrid}", *basics, addresses, *options)
