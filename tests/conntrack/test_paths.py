"""A standby leaves a path on which its stream has stalled, if heartbeats get lost there and not on another path."""

import time

import msgspec
import pytest

from conntrack.members import LINK, sync_config
from testbed import netns
from testbed.lan.waiting import wait
from vyos_agent.sync_protocol import PeerPath

pytestmark = pytest.mark.netns

OTHER = {"r1": "192.0.2.101", "r2": "192.0.2.102"}


def configure(member, *, doubted=()):
    """Let r1 be the owner, with two paths between the members. `doubted` has the numbers of those in doubt."""
    peer = "r2" if member.name == "r1" else "r1"
    paths = tuple(
        PeerPath(ends[peer], ends[member.name], 0, is_doubted=number in doubted)
        for number, ends in enumerate((LINK, OTHER))
    )
    config = sync_config(member.name, "r1")
    (cluster,) = config.clusters
    group = msgspec.structs.replace(cluster.groups[0], paths=paths)
    cluster = msgspec.structs.replace(cluster, groups=(group,), peers=(LINK[peer], OTHER[peer]))
    member.send(msgspec.structs.replace(config, clusters=(cluster,)))


def streams(member):
    return member.exec("ss", "-Htn", "state", "established", "dport", "694").split()[2:]


@pytest.mark.rule("SYNC-7")
def test_stream_leaves_only_a_doubted_path_on_which_it_stalls(r1, r2):
    for member in (r1, r2):
        netns.ip("address", "add", f"{OTHER[member.name]}/24", "dev", "direct", netns=member.place)
        member.constants = {"stream.SILENCE_S": 600}  # so that no timeout ends the stream
    r1.configure("r1")
    configure(r1)
    wait(lambda: ":694" in r1.exec("ss", "-Htln"), "the owner's socket")
    configure(r2)
    wait(lambda: r2.state.in_sync, "a complete copy")
    stream = streams(r2)
    assert stream[1] == f"{LINK['r1']}:694"

    configure(r2, doubted={0})
    time.sleep(1.2)
    assert streams(r2) == stream, "the stream works"

    configure(r2, doubted={0, 1})
    r2.exec("nft", f"table ip work {{ chain c {{ type filter hook input priority 0; ip saddr {LINK['r1']} drop; }}; }}")
    wait(lambda: not r2.state.in_sync, "the lag")
    time.sleep(0.7)
    assert streams(r2) == stream, "the other path is no better"

    configure(r2, doubted={0})
    wait(lambda: r2.state.in_sync, "a copy over the other path")
    assert streams(r2)[1] == f"{OTHER['r1']}:694"
