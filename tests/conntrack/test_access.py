"""What limits an attacker on a stream: the TLS version, the removal of a key, and the memory of the sync process."""

from __future__ import annotations

import resource
import ssl

import msgspec
import pytest

from conntrack.members import CLUSTER, LINK, PORT, SECRET, Member, sync_config
from testbed import netns
from testbed.lan.waiting import wait
from vyos_agent.conntrack import stream
from vyos_agent.conntrack.tls import Credentials

pytestmark = pytest.mark.netns

NEW_KEY = bytes(range(32))


@pytest.mark.threat("LAN-9")
def test_only_tls_1_3_is_accepted(r1: Member, r2: Member) -> None:
    def handshake(version: ssl.TLSVersion) -> str | None:
        context = Credentials([SECRET]).client
        context.minimum_version = version
        context.maximum_version = version
        sock = r2.socket()
        sock.connect((LINK["r1"], PORT))
        sock.sendall(stream.MAGIC + bytes.fromhex(CLUSTER))
        with context.wrap_socket(sock) as secured:
            return secured.version()

    r1.configure("r1")
    assert handshake(ssl.TLSVersion.TLSv1_3) == "TLSv1.3"
    with pytest.raises((ssl.SSLError, ConnectionError)):
        handshake(ssl.TLSVersion.TLSv1_2)


def set_keys(member: Member, *keys: bytes) -> None:
    config = sync_config(member.name, "r1")
    cluster = msgspec.structs.replace(config.clusters[0], keys=keys)
    member.send(msgspec.structs.replace(config, clusters=(cluster,)))


def stream_endpoints(standby: Member) -> set[str]:
    """Return the standby's address and port of each open stream."""
    return {word for word in standby.exec("ss", "-Htn", "state", "established").split() if LINK[standby.name] in word}


@pytest.mark.threat("SECRET-5")
@pytest.mark.parametrize("rotating", ["owner", "standby"])
def test_stream_ends_when_its_key_is_removed(r1: Member, r2: Member, rotating: str) -> None:
    """The other member keeps the old key, as an attacker would."""
    member = r1 if rotating == "owner" else r2
    r1.configure("r1")
    r2.stand_by_for("r1")
    (endpoint,) = stream_endpoints(r2)
    set_keys(member, NEW_KEY, SECRET)
    r2.catch_up(r1)
    assert stream_endpoints(r2) == {endpoint}, "the stream must stay while its key is still accepted"
    set_keys(member, NEW_KEY)
    wait(lambda: endpoint not in stream_endpoints(r2), "the end of the stream", 10)


@pytest.mark.threat("SECRET-3")
def test_sync_process_has_a_memory_limit(r1: Member) -> None:
    r1.configure("r1")
    (pid,) = netns.ip("netns", "pids", r1.place).split()
    _, hard_limit_bytes = resource.prlimit(int(pid), resource.RLIMIT_DATA)
    assert hard_limit_bytes != resource.RLIM_INFINITY
    assert hard_limit_bytes <= 256 << 20
