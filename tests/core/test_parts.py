"""Small components of the core, tested without a node. Rules are those of docs/protocol.md.

- `FailureBackoff` keeps a member from taking a group after a failure ([MOVE-5]).
- `Services` compares the wanted state of host services with the reported one. `wanted` is True for running, False for
  stopped, and None while that is undecided ([SERVICE-2], [ADOPT-6]).
- `PendingConfig` remembers the new addresses that wait for other members to get the configuration ([SKEW-2]).
- `Adoption` says when a restarted node must decide about addresses that are still in the kernel ([ADOPT-3]).
- `SentLog` remembers when each frame was sent, so that an acknowledgement can be dated ([BELIEF-12]).

For example, after `log.record(2, 100)` and `log.record(4, 200)`, frames 1 and 2 count as sent at 100 ms, and frames 3
and 4 at 200 ms.
"""

from __future__ import annotations

import pytest

from core.lab import SHARED
from vyos_agent.core.addresses.lease import Adoption, left_behind
from vyos_agent.core.backoff import FailureBackoff
from vyos_agent.core.membership.sent_log import KEPT_MS, SPARE, SentLog
from vyos_agent.core.ownership.host_services import Services
from vyos_agent.core.ownership.pending_config import PendingConfig
from vyos_api.agent.node_config import Address
from vyos_api.states import Serving

UNITS = ("ssh.service",)
OTHER = Address("192.168.0.124", 24, "eth0")


class TestBackoff:
    """docs/protocol.md [MOVE-5]: 30 s x 2^n, at most 1 h."""

    def test_reset_ends_the_backoff_and_its_doubling(self) -> None:
        backoff = FailureBackoff()
        backoff.fail(0)
        assert backoff.is_active(29_999)
        assert not backoff.is_active(30_000)
        backoff.reset()
        assert not backoff.is_active(1)
        backoff.fail(10)
        assert backoff.until_ms == 30_010


class TestServices:
    @pytest.mark.parametrize(
        ("wanted", "result", "stopped", "failed", "stuck"),
        [
            (True, Serving.RUNNING, False, False, False),
            (True, Serving.STARTING, False, False, False),
            (True, Serving.FAILED, False, True, False),
            (True, Serving.ABSENT, False, True, False),
            (False, Serving.STOPPED, True, False, False),
            (False, Serving.STOPPING, False, False, False),
            (False, Serving.FAILED, False, False, True),
            (False, Serving.ABSENT, True, False, False),
            (None, Serving.STOPPED, False, False, False),
        ],
    )
    def test_results_of_host_services(
        self, wanted: bool | None, result: Serving, stopped: bool, failed: bool, stuck: bool
    ) -> None:
        services = Services()
        services.want(wanted)
        services.report(result, "")
        assert (services.are_stopped(UNITS), services.have_failed(), services.cannot_stop()) == (stopped, failed, stuck)
        assert services.are_stopped(())

    def test_result_of_another_request_is_ignored(self) -> None:
        services = Services()
        services.want(False)
        services.report(Serving.STOPPED, "")
        services.want(True)
        services.want(False)
        assert not services.are_stopped(UNITS)

    def test_missing_unit_is_absent_for_every_request(self) -> None:
        services = Services()
        services.want(False)
        services.report(Serving.ABSENT, "no ssh.service")
        services.want(True)
        assert services.have_failed()
        assert services.message == "no ssh.service"


class TestPendingConfig:
    def test_removed_names_are_forgotten(self) -> None:
        pending = PendingConfig(None)
        pending.learn([], [SHARED, OTHER], 100)
        pending.learn([SHARED, OTHER], [SHARED], None)
        assert set(pending.addresses) == {SHARED}


class TestAdoption:
    def test_adoption_is_due_400_ms_before_the_shortest_remaining_lifetime_ends(self) -> None:
        assert left_behind((SHARED, OTHER), {SHARED: 1500, OTHER: 0}, quiet=False) == {SHARED: 1500}
        adoption = Adoption({SHARED: 1500, OTHER: 2500}, 100)
        assert (adoption.end_ms, adoption.due_ms) == (1600, 1200)


class TestSentLog:
    def test_send_time_of_a_sequence_number(self) -> None:
        log = SentLog()
        log.record(2, 100)
        log.record(4, 200)
        assert [log.at_ms(s) for s in (0, 1, 2, 3, 4, 5)] == [None, 100, 100, 200, 200, None]

    def test_old_sequence_numbers_are_forgotten(self) -> None:
        log = SentLog()
        for i in range(3 * SPARE):
            log.record(i + 1, i * 1_000)
        last_ms = (3 * SPARE - 1) * 1_000
        assert log.at_ms(1) is None
        assert log.at_ms(3 * SPARE) == last_ms
        kept = [s for s in range(1, 3 * SPARE + 1) if log.at_ms(s) is not None]
        assert kept == list(range(kept[0], 3 * SPARE + 1))
        assert KEPT_MS // 1_000 <= len(kept) <= KEPT_MS // 1_000 + SPARE + 1

    def test_sequence_number_is_restored_from_its_low_half(self) -> None:
        log = SentLog()
        log.newest = (7 << 32) + 5
        assert log.whole(5) == (7 << 32) + 5
        assert log.whole(6) == (6 << 32) + 6
        log.newest = 5
        assert log.whole(6) is None
