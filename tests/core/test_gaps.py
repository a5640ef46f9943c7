"""The histogram of the gaps between a peer's heartbeats (docs/monitoring.md).

A gap is the time between the arrivals of two accepted heartbeats of one incarnation, which is one run of the peer's
process. Dropped frames, copies on other links and further parts of a frame do not count.

For example, gaps of 500, 750 and 751 ms make `counted()` return {750: 2, 1_500: 1}. Each key is the upper bound of a
bucket in milliseconds.

`Lab` runs one real node in virtual time, and `lab.run` advances that time by milliseconds. Unless a test says
otherwise, the node is member "a", the primary of the group "g". Its peers are scripted, and send what the test sets.

    K  the keepalive interval, 500 ms
    D  the dead interval, 3,000 ms: a member that is silent for this time is dead
"""

from __future__ import annotations

from typing import Any

from msgspec import structs

from core.lab import CLUSTER_ID, KEY, D, K, Lab, ScriptedPeer, config, group, member
from vyos_agent.core import wire
from vyos_agent.core.events import Configured, Datagram, Woke
from vyos_agent.core.membership.gaps import BOUNDS_MS
from vyos_agent.core.model import Keyring
from vyos_api.limits import MEMBERS
from vyos_api.models import v1alpha1
from vyos_api.schema.durations import Duration
from vyos_api.schema.field_types import DurationField


class Receiver(Lab):
    """A node whose gaps can be read."""

    def __init__(self, *peers: str, **fields: Any) -> None:
        super().__init__(config(groups=[group(members=("a", *(peers or ("b",))))], **fields))

    def counted(self, name: str = "b") -> dict[int | None, int]:
        """Return the counts that are not 0, by upper bound in ms. None is the bucket above the last bound."""
        counts = self.node.members.gaps()[name].counts
        return {bound: n for bound, n in zip((*BOUNDS_MS, None), counts, strict=True) if n}

    def sum_ms(self) -> int:
        return self.node.members.gaps()["b"].sum_ms


def living_peer(receiver: Receiver) -> ScriptedPeer:
    """Return the peer b, which is alive. Its first accepted heartbeat has just arrived."""
    b = receiver.scripted_peer("b")
    b.send_frame()
    receiver.run(K)
    b.send_frame()
    assert receiver.peer("b") == "Alive"
    assert receiver.counted() == {}, "the first heartbeat must not count as a gap"
    return b


def test_gaps_are_counted_in_buckets() -> None:
    receiver = Receiver()
    b = living_peer(receiver)
    for gap_ms in (K, K, 2 * K, 750, 751):
        receiver.run(gap_ms)
        b.send_frame()
    assert receiver.counted() == {750: 3, 1_500: 2}, (
        "a gap that equals a bound belongs to the bucket below it, as in Prometheus"
    )
    assert receiver.sum_ms() == 4 * K + 750 + 751


def test_frames_read_late_have_their_reception_time() -> None:
    receiver = Receiver()
    b = living_peer(receiver)
    first, second = b.sealed(), b.sealed()
    receiver.run(2 * K + 300)
    receiver.feed(Woke((Datagram(first, "eth0", receiver.now - K - 300), Datagram(second, "eth0", receiver.now - 300))))
    assert receiver.counted() == {750: 2}


def test_refused_frame_does_not_end_a_gap() -> None:
    receiver = Receiver()
    b = living_peer(receiver)
    receiver.run(K)
    recorded = b.send_frame()
    receiver.run(K // 2)
    other = Keyring(1, {1: bytes(32)})
    receiver.hear(recorded)
    receiver.hear(wire.seal(b.frame(), CLUSTER_ID, other))
    b.sequence -= 1
    held_back = b.sealed()
    b.sequence -= 1
    receiver.hear(b.sealed(incarnation=0xDEAD, peers=()))
    receiver.hear(b.sealed(incarnation=0xDEAD, sequence=1, peers=()))
    receiver.hear(b.sealed(sender=member("stranger")))
    assert (receiver.counted(), receiver.sum_ms()) == ({750: 1}, K)
    receiver.run(K // 2)
    receiver.hear(held_back)
    assert receiver.counted() == {750: 2}, "the accepted frame's gap must count from the last accepted heartbeat"


def test_frame_received_on_two_links_is_one_heartbeat() -> None:
    receiver = Receiver(interfaces=("eth0", "eth1"))
    b = living_peer(receiver)
    receiver.run(K)
    frame = b.frame()
    for number in (0, 1):
        sealed = wire.seal(structs.replace(frame, link=number), CLUSTER_ID, Keyring(1, {1: KEY}))
        receiver.hear(sealed, f"eth{number}")
        receiver.run(2)
    assert receiver.counted() == {750: 1}


def test_frame_in_several_parts_is_one_heartbeat() -> None:
    receiver = Receiver()
    b = living_peer(receiver)
    for _ in range(2):
        receiver.run(K)
        b.send_frame(part=0, parts=2)
        receiver.run(1)
        b.send_frame(part=1, parts=2)
    assert receiver.counted() == {750: 2}


def test_interruption_is_a_gap_but_a_restart_is_not() -> None:
    receiver = Receiver()
    b = living_peer(receiver)
    receiver.run(40_000)
    b.send_frame()
    assert receiver.counted() == {None: 1}
    again = receiver.scripted_peer("b", incarnation=0xB999)
    receiver.run(D + K)  # until a frame has followed the death, for the new incarnation to acknowledge
    for _ in range(3):
        again.send_frame()
        receiver.run(K)
    assert receiver.counted() == {750: 2, None: 1}, "the time between two incarnations must not count as a gap"


def test_gaps_of_removed_peers_are_deleted() -> None:
    receiver = Receiver("b", "c")
    both = [receiver.scripted_peer(name) for name in "bc"]
    for _ in range(4):
        for scripted_peer in both:
            scripted_peer.send_frame()
        receiver.run(K)
    counted = receiver.counted("b")
    assert counted.keys() == receiver.counted("c").keys() == {750}
    receiver.feed(Configured(config(groups=[group(members="abd")], generation=2)))
    assert receiver.node.members.gaps().keys() == {"b", "d"}
    assert receiver.counted("b") == counted
    assert receiver.counted("d") == {}
    receiver.feed(Configured(config(groups=[group(members="abc")], generation=3)))
    assert receiver.counted("c") == {}


def test_bucket_bounds_cover_the_valid_intervals() -> None:
    """The bounds are 1.5 times the steps 1-2-5, from the shortest keepalive interval to the longest dead interval."""

    def takes(field: str, ms: int) -> bool:
        """Return whether the API accepts the value for this field."""
        (duration,) = (m for m in v1alpha1.Spec.model_fields[field].metadata if isinstance(m, DurationField))
        return all(rule.holds(Duration(ms, "")) for rule in duration.rules if rule.holds is not None)

    steps = [step * 10**power for power in range(6) for step in (1, 2, 5)]
    assert list(BOUNDS_MS) == [step * 3 // 2 for step in steps if 10 <= step <= 20_000]
    assert takes("keepalive_interval", 10)
    assert not takes("keepalive_interval", 9)
    assert takes("dead_interval", BOUNDS_MS[-1] - 1)
    assert not takes("dead_interval", BOUNDS_MS[-1])
    assert (MEMBERS - 1) * (len(BOUNDS_MS) + 3) == 882, "the number of series in docs/monitoring.md must be right"
