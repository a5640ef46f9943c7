"""Kinds of interfaces that carry a shared address. Each router has one of each, with its own LAN and cluster."""

from dataclasses import dataclass

BOND_CARDS = (1, 2)
CARDS = (0, 1, 1, 2, 3, 4)
"""The LAN of each network card."""


@dataclass(frozen=True)
class Kind:
    name: str
    interface: str
    lan: int
    commands: tuple[str, ...] = ()
    """Arguments of `ip` that create the interface above its network cards. Bonds and bridges get the MAC address of the
    cards, because udev would set a random one, and the tests recognize a router by its MAC address."""
    vlan: int | None = None
    ipv4: bool = True

    @property
    def number(self) -> int:
        """The kind's number, which is part of its addresses."""
        return KINDS.index(self)

    @property
    def cluster(self) -> str:
        """The name of the VyosCluster."""
        return self.name.lower().replace(" ", "-")

    @property
    def address(self) -> str:
        """The shared address that a client asks for."""
        return f"10.9.{self.number}.100" if self.ipv4 else f"fd00:9:{self.number}::100"

    @property
    def virtual_mac(self) -> str:
        """The virtual MAC address of `address`."""
        return f"00:00:5e:00:0{1 if self.ipv4 else 2}:33"

    def own(self, router: int) -> list[str]:
        """Return a router's own addresses."""
        return [f"10.9.{self.number}.{router}/24"] * self.ipv4 + [f"fd00:9:{self.number}::{router}/64"]

    def manifest(self, *, virtual_mac: bool = False) -> str:
        """Return a VyosCluster of r1 and r2.

        The intervals are long, because the routers share the processors of a busy machine.
        """
        services = [f"10.9.{self.number}.100/24/{self.interface}"] * self.ipv4
        services += [f"fd00:9:{self.number}::100/64/{self.interface}"]
        return f"""
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {{name: {self.cluster}}}
spec:
  interfaces: [{self.interface}]
  mcastGroup: "{"239.251.252.253" if self.ipv4 else "ff02::251"}"
  keepaliveInterval: 1s
  deadInterval: 10s
  monitorDeadInterval: 10s
  initDeadInterval: 60s
  fence: Lifetime
  preSharedSecret: {{value: only-for-tests}}
  groups:
    - {{name: cluster, primary: r1, secondaries: [r2], autoFailback: false, services: {services},
       virtualMAC: {"{vrid: 51}" if virtual_mac else "null"}}}
"""


KINDS = (
    Kind("plain", "eth0", 0),
    Kind(
        "bond",
        "bond0",
        1,
        (
            "link add bond0 address {mac} type bond mode active-backup miimon 100",
            *(f"link set eth{card} master bond0" for card in BOND_CARDS),
            "link set bond0 up",
        ),
    ),
    Kind("VLAN on a bond", "bond0.100", 1, ("link add link bond0 name bond0.100 type vlan id 100",), vlan=100),
    Kind("bridge", "br0", 2, ("link add br0 address {mac} type bridge", "link set eth3 master br0")),
    Kind("VRF", "eth4", 3, ("link add vrf0 type vrf table 10", "link set vrf0 up", "link set eth4 master vrf0")),
    Kind("IPv6 only", "eth5", 4, ipv4=False),
)


def drop_echoes(card: str, mac: str) -> str:
    """Return a command that drops a card's own frames. QEMU returns each frame to its sender, which no switch does."""
    return (
        f"nft 'table netdev {card} {{ chain in {{ type filter hook ingress device {card} priority 0;"
        f" ether saddr {mac} drop; }}; }}'"
    )


def script(router: int, mac: str) -> str:
    """Return the shell commands that configure the interfaces of a router."""
    cards = [f"eth{card}" for card in range(len(CARDS))]
    lines = [
        "modprobe bonding max_bonds=0",  # by default, it creates bond0
        *(drop_echoes(card, mac) for card in cards),
        *(f"ip {command.format(mac=mac)}" for kind in KINDS for command in kind.commands),
        *(f"ip link set {interface} up" for interface in [*cards, *(kind.interface for kind in KINDS)]),
        *(f"ip address add {own} dev {kind.interface}" for kind in KINDS for own in kind.own(router)),
    ]
    return "\n".join(lines) + "\n"
