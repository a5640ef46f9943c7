"""Two routers of router.py, each with a real sync process. The test takes the place of their daemons."""

from __future__ import annotations

import contextlib
import itertools
import queue
import secrets
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator
from typing import Any

import msgspec

from conntrack.router import INSIDE, PUBLIC, PUBLIC6, UDP, Flow, Router
from stability.record import RECORD_HEAD
from testbed import netns
from testbed.lan.waiting import wait
from vyos_agent.conntrack import entry, stream, table
from vyos_agent.conntrack.tls import Credentials
from vyos_agent.sync_protocol import ClusterSyncConfig, GroupState, GroupSyncConfig, PeerPath, SyncConfig, SyncReport

CLUSTER, SECRET, PORT = "ab" * 16, bytes(32), 694
KEY = CLUSTER, "gateway"
LINK = {"r1": "192.0.2.1", "r2": "192.0.2.2"}
SHARED = {INSIDE: "lan", PUBLIC: "wan", PUBLIC6: "wan"}
SUBNETS = "10.0.1.0/24", "203.0.113.0/24", "2001:db8:1::/64"
GROUP = GroupSyncConfig(KEY[1], tuple(SHARED), SUBNETS, tuple(LINK), subnets=SUBNETS, interfaces=("lan", "wan"))
_PORTS = itertools.count(20_000)


def sync_config(node: str, owner: str | None, *others: GroupSyncConfig, **fields: Any) -> SyncConfig:
    """Return the configuration for a member. `fields` replace those of GROUP."""
    (peer,) = (address for name, address in LINK.items() if name != node)
    group = msgspec.structs.replace(GROUP, owner=owner, paths=(PeerPath(peer, LINK[node], 0),), **fields)
    group = msgspec.structs.replace(group, held=group.addresses * (owner == node))
    cluster = ClusterSyncConfig(CLUSTER, node, PORT, (SECRET,), (peer,), (group, *others), ("direct",))
    return SyncConfig((LINK[node], "10.0.1.11", "10.244.0.1", "203.0.113.11"), (cluster,))


def dumped() -> list[bytes]:
    """Return all entries of this thread's network namespace."""
    return [message for part in table.dump() for message in part]


def belongs_to(message: bytes, flow: Flow) -> bool:
    return b"\6\0\2\0" + flow.client[1].to_bytes(2) in entry.original(message)  # CTA_PROTO_SRC_PORT


def new_flow(protocol: int = 6, client: str = Flow.client[0], server: tuple[str, int] = Flow.server) -> Flow:
    """Return a flow with a source port of its own."""
    return Flow(protocol, (client, next(_PORTS)), server)


class Member:
    """One router. Its sync process starts with its first configuration."""

    def __init__(self, name: str, place: str, stack: contextlib.ExitStack) -> None:
        self.name, self.place, self._stack = name, place, stack
        self.router = stack.enter_context(contextlib.closing(netns.within(place, Router)))
        self.report = SyncReport((), {})
        self.constants: dict[str, float] = {}
        """Replace those of the next sync process, such as "entry.PASS_S", because no test can wait for an hour."""
        self._process: subprocess.Popen[bytes] | None = None

    @property
    def state(self) -> GroupState:
        return next((state for state in self.report.groups if state.key == KEY), GroupState(KEY, None))

    @property
    def reasons(self) -> set[str]:
        """The reasons of the problems in the latest report."""
        return {problem.reason for problem in self.state.problems}

    def exec(self, *command: str) -> str:
        return netns.run("ip", "netns", "exec", self.place, *command)

    def configure(self, owner: str | None, *others: GroupSyncConfig, **fields: Any) -> None:
        """Add or remove the shared addresses, and then send the configuration."""
        if (owner == self.name) != (self.state.owner == self.name):
            for address, device in SHARED.items():
                verb, prefix = "add" if owner == self.name else "del", 128 if ":" in address else 32
                netns.ip("address", verb, f"{address}/{prefix}", "dev", device, netns=self.place)
        self.send(sync_config(self.name, owner, *others, **fields))
        wait(lambda: self.state.owner == owner, "the sync process")

    def send(self, new: SyncConfig) -> None:
        process = self._process = self._process or self._start()
        assert process.stdin is not None
        process.stdin.write(msgspec.json.encode(new) + b"\n")
        process.stdin.flush()

    def end(self, *, kill: bool) -> None:
        """End the sync process. The next configuration starts another."""
        process, self._process = self._process, None
        assert process is not None
        assert process.stdin is not None
        (process.kill if kill else process.stdin.close)()
        process.wait()

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        """Stop the sync process during a `with` block."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def listed(self, flow: Flow) -> list[str]:
        """Return the words with which conntrack lists a flow."""
        return self.exec("conntrack", "-L", "-p", str(flow.protocol), "--sport", str(flow.client[1])).split()

    def timeout_s(self, flow: Flow) -> int:
        return int(self.listed(flow)[2])

    def stand_by_for(self, owner: str, **fields: Any) -> None:
        """Become a standby, and wait for a complete copy."""
        self.configure(owner, **fields)
        wait(lambda: self.state.in_sync, "a complete copy")

    def has(self, flow: Flow) -> bool:
        return any(belongs_to(message, flow) for message in netns.within(self.place, dumped))

    def catch_up(self, owner: Member) -> None:
        """Wait until all changes of the owner have arrived."""
        last = new_flow(UDP)
        assert last.passes(owner.router, ">")
        wait(lambda: self.has(last), "the last change")

    def socket(self) -> socket.socket:
        sock = self._stack.enter_context(netns.within(self.place, socket.socket))
        sock.settimeout(10)
        return sock

    def play_owner(self, standby: Member, **fields: Any) -> Callable[[bytes], None]:
        """Accept the stream of a standby in place of this member's sync process. Returns a function that sends."""
        listener = self.socket()
        listener.bind(("", PORT))
        listener.listen()
        standby.configure(self.name, **fields)
        sock = self._stack.enter_context(listener.accept()[0])
        sock.settimeout(10)
        sock.recv(stream.PREAMBLE_BYTES)
        secured = self._stack.enter_context(Credentials([SECRET]).server.wrap_socket(sock, server_side=True))
        outbox, ended = queue.SimpleQueue[bytes](), threading.Event()

        def send() -> None:
            with contextlib.suppress(OSError):
                while not ended.is_set():
                    with contextlib.suppress(queue.Empty):
                        secured.sendall(outbox.get(timeout=0.05))
                    secured.sendall(record(stream.Kind.PONG, b'{"entries": null, "host": {}}'))

        sender = threading.Thread(target=send)
        sender.start()
        self._stack.callback(sender.join)
        self._stack.callback(ended.set)
        return outbox.put

    def _start(self) -> subprocess.Popen[bytes]:
        changes = "".join(f"package.{name} = {value}; " for name, value in self.constants.items())
        code = f"import vyos_agent.conntrack.__main__ as sync, vyos_agent.conntrack as package; {changes}sync.main()"
        command = ["ip", "netns", "exec", self.place, sys.executable, "-P", "-c", code]
        process = self._stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE))

        def read_reports() -> None:
            for line in process.stdout or ():
                self.report = msgspec.json.decode(line, type=SyncReport)

        reader = threading.Thread(target=read_reports)
        reader.start()
        self._stack.callback(reader.join)
        self._stack.callback(process.kill)
        return process


def record(kind: int, body: bytes = b"") -> bytes:
    return RECORD_HEAD.pack(kind, len(body)) + body


@contextlib.contextmanager
def connected() -> Iterator[tuple[Member, Member]]:
    """Create r1 and r2, with a cable between them."""
    with netns.named(*(f"edge-sync-{secrets.token_hex(4)}" for _ in LINK)) as places, contextlib.ExitStack() as stack:
        netns.ip("link", "add", "direct", "type", "veth", "peer", "name", "direct", "netns", places[1], netns=places[0])
        for place, address in zip(places, LINK.values(), strict=True):
            netns.ip("address", "add", f"{address}/24", "dev", "direct", netns=place)
            netns.ip("link", "set", "direct", "up", netns=place)
        yield Member("r1", places[0], stack), Member("r2", places[1], stack)
