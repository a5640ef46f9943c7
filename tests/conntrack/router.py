"""A NAT router in this thread's network namespace, whose LAN and WAN are TUN devices, and flows of every kind.

Packets are written by hand, so a flow can stop in any state. This file also runs in a virtual machine, where it prints
what the kernel reports for each flow (record.py).
"""

from __future__ import annotations

import contextlib
import dataclasses
import fcntl
import ipaddress
import json
import os
import platform
import struct
import subprocess
from collections.abc import Callable
from pathlib import Path

from testbed.shell import Unavailable
from vyos_agent.conntrack import entry, table

CLIENT, POD, SERVER, INSIDE, PUBLIC = "10.0.1.100", "10.244.0.5", "198.51.100.1", "10.0.1.1", "203.0.113.2"
CLIENT6, SERVER6, PUBLIC6 = "2001:db8:1::100", "2001:db8:9::1", "2001:db8:2::2"
ROUTED_PORT = 8080
"""Flows to this port get no NAT."""
RULES = f"""table inet gateway {{
  ct helper ftp {{ type "ftp" protocol tcp; }}
  chain raw {{ type filter hook prerouting priority raw
    tcp dport 81 ct zone set 5; tcp sport 81 ct zone set 5; tcp dport 82 ct original zone set 6; }}
  chain prerouting {{ type nat hook prerouting priority dstnat; tcp dport 2222 dnat ip to {CLIENT}:22; }}
  chain input {{ type filter hook input priority filter; iif wan drop; }}
  chain forward {{ type filter hook forward priority filter
    ct state established,related accept; ct state invalid drop; iif wan ct status ! dnat drop
    tcp dport 21 ct helper set "ftp"; tcp dport 83 ct mark set 7 ct label set 3; }}
  chain postrouting {{ type nat hook postrouting priority srcnat
    th dport {ROUTED_PORT} accept
    oif wan snat ip to {PUBLIC} fully-random; oif wan snat ip6 to {PUBLIC6} fully-random; }}
}}"""
OFFLOAD = """add flowtable inet gateway fast { hook ingress priority 0; devices = { lan, wan }; }
insert rule inet gateway forward meta l4proto { tcp, udp } th dport 443 flow add @fast"""
POLICY = f"""table ip timeouts {{
  ct timeout long {{ protocol udp; policy = {{ unreplied: 5000, replied: 5000 }}; }}
  chain prerouting {{ type filter hook prerouting priority filter; udp dport {ROUTED_PORT} ct timeout set "long"; }}
}}"""
_NETWORK = """link set lan up
link set wan up
link set cni0 up
address add 10.0.1.11/24 dev lan
address add 10.244.0.1/24 dev cni0
address add 203.0.113.11/24 dev wan
route add 2001:db8:1::/64 dev lan
route add 0.0.0.0/0 dev wan metric 9
route add ::/0 dev wan"""
_SYSCTLS = {
    "ipv4/ip_forward": 1,
    "ipv6/conf/all/forwarding": 1,
    "netfilter/nf_conntrack_checksum": 0,
    "netfilter/nf_conntrack_events": 1,
}
_TUNSETIFF, _TUN_WITHOUT_HEADER = 0x400454CA, 0x1001
TCP, UDP, ICMP, ICMP6, GRE, SCTP = 6, 17, 1, 58, 47, 132
Endpoint = tuple[str, int]


class Router:
    """The kernel of one router."""

    def __init__(self) -> None:
        if not os.access("/dev/net/tun", os.W_OK):
            raise Unavailable("this user cannot open /dev/net/tun (most distributions give it mode 666)")
        self._devices = {name: os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK) for name in ("lan", "wan", "cni0")}
        for name, descriptor in self._devices.items():
            fcntl.ioctl(descriptor, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _TUN_WITHOUT_HEADER))
        subprocess.run(["nft", RULES], check=True)
        for name, value in _SYSCTLS.items():
            Path("/proc/sys/net", name).write_text(str(value))
        subprocess.run(["ip", "-batch", "-"], input=_NETWORK, text=True, check=True)

    def forward(self, packet: bytes, ttl: int = 99) -> bytes:
        """Receive a packet, and return it as it leaves; nothing if it is dropped. `ttl`: what it has by then."""
        source = endpoints(packet)[0][0]
        ingress = "cni0" if source == POD else "lan" if source.startswith(("10.", "2001:db8:1:")) else "wan"
        os.write(self._devices[ingress], packet)
        for descriptor in self._devices.values():
            with contextlib.suppress(BlockingIOError):
                while sent := os.read(descriptor, 2000):
                    if sent[8 if sent[0] >> 4 == 4 else 7] == ttl:
                        return sent
        return b""

    def answer(self, packet: bytes) -> bytes:
        """Receive a segment of TCP over IPv4 with a valid checksum, and return a packet of the router itself."""
        checksum = -(int.from_bytes(packet[12:]) + TCP + len(packet) - 20) % 0xFFFF
        return self.forward(packet[:36] + checksum.to_bytes(2) + packet[38:], ttl=64)

    def close(self) -> None:
        for descriptor in self._devices.values():
            os.close(descriptor)


def endpoints(packet: bytes) -> tuple[Endpoint, Endpoint]:
    """Return the source and the destination. The identifier of an echo request counts as both ports."""
    protocol, size, header = (packet[9], 4, 20) if packet[0] >> 4 == 4 else (packet[6], 16, 40)
    source, destination = (
        str(ipaddress.ip_address(packet[at : at + size])) for at in (header - 2 * size, header - size)
    )
    ports = packet[header + 4 : header + 6] * 2 if protocol in (ICMP, ICMP6) else packet[header : header + 4]
    return (source, int.from_bytes(ports[:2])), (destination, int.from_bytes(ports[2:]))


@dataclasses.dataclass
class Flow:
    """Both ends of a connection. A step such as ">S" or "<SA" has a direction, and TCP flags or an SCTP chunk type."""

    protocol: int = TCP
    client: Endpoint = (CLIENT, 40_000)
    server: Endpoint = (SERVER, 80)
    arrived: tuple[Endpoint, Endpoint] | None = None
    """The last request as the server has seen it."""
    sequences: dict[str, int] = dataclasses.field(default_factory=lambda: {">": 1_000, "<": 5_000})

    def passes(self, router: Router, steps: str, data: bytes = b"") -> bool:
        """Send packets. Returns whether all pass, and each reply has the addresses that the client expects."""
        for step in steps.split():
            if not (sent := router.forward(self.packet(step, data))):
                return False
            if step[0] == ">":
                self.arrived = endpoints(sent)
            elif endpoints(sent) != (self.server, self.client):
                return False
        return True

    def packet(self, step: str, data: bytes = b"") -> bytes:
        source, destination = self.arrived[::-1] if self.arrived and step[0] == "<" else (self.client, self.server)
        payload = self._header(step, struct.pack("!HH", source[1], destination[1]), len(data)) + data
        addresses = b"".join(ipaddress.ip_address(end[0]).packed for end in (source, destination))
        if len(addresses) == 32:
            return struct.pack("!IHBB", 6 << 28, len(payload), self.protocol, 100) + addresses + payload
        header = struct.pack("!BxH4xBB", 0x45, 20 + len(payload), 100, self.protocol)
        return header + (-int.from_bytes(header + addresses) % 0xFFFF).to_bytes(2) + addresses + payload

    def _header(self, step: str, ports: bytes, length: int) -> bytes:
        direction, flags = step[0], step[1:]
        if self.protocol == TCP:
            sequence, acknowledged = self.sequences[direction], self.sequences["<" if direction == ">" else ">"]
            self.sequences[direction] += length + ("S" in flags or "F" in flags)
            bits = sum(1 << "FSRPA".index(flag) for flag in flags)
            return ports + struct.pack("!IIBBH4x", sequence, acknowledged, 5 << 4, bits, 60_000)
        if self.protocol in (ICMP, ICMP6):
            return bytes([{ICMP: (8, 0), ICMP6: (128, 129)}[self.protocol][direction == "<"], 0, 0, 0]) + ports
        if self.protocol == SCTP:  # both ends choose the verification tag 7
            return ports + struct.pack("!I4xBxHI12x", 7 * (flags != "1"), int(flags), 20, 7)
        return ports + struct.pack("!H2x", 8 + length)


OPEN = ">S <SA >A"
KINDS: dict[str, tuple[Callable[[], Flow], str, str]] = {
    "tcp-syn-sent": (Flow, ">S", "<SA"),
    "tcp-syn-sent2": (Flow, ">S <S", "<SA"),
    "tcp-syn-recv": (Flow, ">S <SA", ">A"),
    "tcp-established": (Flow, OPEN, "<A"),
    "tcp-fin-wait": (Flow, f"{OPEN} >FA", "<A"),
    "tcp-close-wait": (Flow, f"{OPEN} >FA <A", "<FA"),
    "tcp-last-ack": (Flow, f"{OPEN} >FA <A <FA", ">A"),
    "tcp-time-wait": (Flow, f"{OPEN} >FA <A <FA >A", "<A"),
    "tcp-close": (Flow, f"{OPEN} >R", "<R"),
    "tcp-picked-up": (Flow, ">A <A", "<A"),
    "tcp-routed": (lambda: Flow(server=(SERVER, ROUTED_PORT)), OPEN, "<A"),
    "tcp-port-forward": (lambda: Flow(TCP, (SERVER, 0), (PUBLIC, 2222)), OPEN, "<A"),
    "tcp-zone": (lambda: Flow(server=(SERVER, 81)), OPEN, "<A"),
    "tcp-original-zone": (lambda: Flow(server=(SERVER, 82)), OPEN, "<A"),
    "tcp-mark-and-label": (lambda: Flow(server=(SERVER, 83)), OPEN, "<A"),
    "tcp-helper": (lambda: Flow(server=(SERVER, 21)), OPEN, ">A"),
    "tcp-offloaded": (lambda: Flow(server=(SERVER, 443)), f"{OPEN} <A >A", "<A"),
    "udp-unreplied": (lambda: Flow(UDP), ">", "<"),
    "udp": (lambda: Flow(UDP), "> <", "<"),
    "udp-routed": (lambda: Flow(UDP, server=(SERVER, ROUTED_PORT)), "> <", "<"),
    "udp-offloaded": (lambda: Flow(UDP, server=(SERVER, 443)), "> < > <", "<"),
    "icmp": (lambda: Flow(ICMP, (CLIENT, 9), (SERVER, 9)), ">", "<"),
    "gre": (lambda: Flow(GRE, (CLIENT, 0), (SERVER, 0)), "> <", "<"),
    "sctp": (lambda: Flow(SCTP), ">1 <2 >10 <11", "<0"),
    "other-protocol": (lambda: Flow(253), "> <", "<"),
    "ipv6-tcp": (lambda: Flow(TCP, (CLIENT6, 0), (SERVER6, 80)), OPEN, "<A"),
    "ipv6-tcp-routed": (lambda: Flow(TCP, (CLIENT6, 0), (SERVER6, ROUTED_PORT)), OPEN, "<A"),
    "ipv6-tcp-offloaded": (lambda: Flow(TCP, (CLIENT6, 0), (SERVER6, 443)), f"{OPEN} <A >A", "<A"),
    "ipv6-udp": (lambda: Flow(UDP, (CLIENT6, 0), (SERVER6, 53)), "> <", "<"),
    "ipv6-icmp": (lambda: Flow(ICMP6, (CLIENT6, 9), (SERVER6, 9)), ">", "<"),
}
"""Each flow, the steps that lead to its state, and a step that needs its entry."""


def begin(router: Router, kind: str) -> bytes:
    """Bring a flow into its state, and return its next packet."""
    create, steps, following = KINDS[kind]
    flow = create()
    if flow.protocol in (TCP, UDP):
        flow.client = flow.client[0], 41_000 + list(KINDS).index(kind)
    assert flow.passes(router, steps), kind
    if kind == "tcp-helper":  # the helper rewrites the command, which shifts the sequence numbers
        assert flow.passes(router, ">PA", b"NOOP\r\n")
        assert flow.passes(router, ">PA", b"PORT 10,0,1,100,7,208\r\n")
        assert Flow(TCP, (SERVER, 20), (PUBLIC, 2000)).passes(router, OPEN)
    return flow.packet(following)


def _record() -> dict[str, object]:
    router = Router()
    subprocess.run(["nft", OFFLOAD], check=True)
    conntrack, flows = table.ConntrackTable(), {}
    conntrack.want_events(wanted=True)
    for kind in KINDS:
        packet = begin(router, kind)
        events, dump = conntrack.read_events(), [message for part in table.dump() for message in part]
        forwarded = router.forward(packet)
        assert forwarded, kind
        conntrack.delete(entry.usable(dump), notify=True)
        ends = [event for event in conntrack.read_events() if entry.change(event) < 0]
        recorded = {"events": events, "dump": dump, "deletions": ends, "packet": [packet], "forwarded": [forwarded]}
        flows[kind] = {name: b"".join(parts).hex() for name, parts in recorded.items()}
    return {"kernel": platform.release(), "flows": flows}


if __name__ == "__main__":
    print(json.dumps(_record(), indent=1))
