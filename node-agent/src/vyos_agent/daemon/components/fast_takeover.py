"""Ping the owner that the core selects, and record how long the owner's kernel takes to reply.

With `spec.fastTakeover`, a standby takes over when these pings get no reply, long before the dead interval ends. This
component starts one `PingThread` for the current owner, whose events go to the core. The histogram of the delays helps
the user to choose the timeout.
"""

from __future__ import annotations

import bisect
import logging

from vyos_agent.core.events import EchoesChanged
from vyos_agent.core.report import FastTakeoverReport
from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice
from vyos_agent.daemon.health.owner_pings import OwnerPings
from vyos_agent.daemon.health.ping_thread import PingThread
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_api.agent.control_protocol import Silences
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.states import Arming

logger = logging.getLogger(__name__)

BOUNDS_MS = (1, 2, 5, 10, 20, 30, 50, 100, 150, 200, 300, 500, 1_000, 3_000)
"""Upper bounds of the histogram: the common timeouts, and half of each."""


class FastTakeoverComponent(Component):
    """The pings of one cluster."""

    def __init__(self, member: LocalMember, links: Links, new_thread: type[PingThread]) -> None:
        self._member = member
        self._links = links
        self._new_thread = new_thread
        self._thread: PingThread | None = None
        self._settings: tuple[str, int, tuple[str, ...]] | None = None
        """The owner, the timeout and the interfaces with which the thread was started."""
        self._logged = FastTakeoverReport(Arming.NOT_STANDBY, None, None)
        self._counts = [0] * (len(BOUNDS_MS) + 1)
        self._sum_ms = 0.0

    def observe(self, notice: Notice) -> None:
        config = self._member.desired.config
        is_in_use = bool(config.fast_takeover_ms) or self._thread is not None
        if not isinstance(notice, Change) or not is_in_use:
            return
        report = self._member.node.fast_takeover()
        self._log_changes(report)

        # Address changes do not restart the pings, because a direct link may lose its address when the owner dies.
        settings = (report.pinged, config.fast_takeover_ms, config.interfaces) if report.pinged else None
        if settings == self._settings:
            self._update_addresses(report.pinged)
            return

        if self._thread is not None:
            self._thread.stop()
        self._settings = settings
        self._thread = self._new_thread() if settings else None
        self._update_addresses(report.pinged)
        if self._thread is not None:
            pings = OwnerPings(self._thread, config.fast_takeover_ms, self._record_silence)
            self._thread.start(pings.steps(), self._member.turn)
        self._member.turn(EchoesChanged(Arming.STARTING))

    def silences(self) -> Silences | None:
        """Return the histogram of the owner's reply delays, or None if `spec.fastTakeover` is not set."""
        enabled = self._member.desired.config.fast_takeover_ms
        return Silences(BOUNDS_MS, tuple(self._counts), self._sum_ms) if enabled else None

    async def close(self, *, keep: bool) -> None:
        if self._thread is not None:
            self._thread.stop()

    def _update_addresses(self, owner: str | None) -> None:
        if self._thread is None:
            return
        addresses = {}
        for peer in self._member.peer_addresses():
            if peer.member != owner or not peer.interface or not peer.source:
                continue
            if link := self._links.get(peer.interface):
                addresses[peer.interface] = (link.index, peer.source, peer.address)
        self._thread.addresses = addresses  # in one step, because the thread reads it

    def _record_silence(self, silence_ms: float) -> None:
        self._counts[bisect.bisect_left(BOUNDS_MS, silence_ms)] += 1
        self._sum_ms += silence_ms

    def _log_changes(self, report: FastTakeoverReport) -> None:
        before = self._logged
        self._logged = report
        log = ClusterLogger(logger, self._member.desired.config.cluster)
        if report.false_takeover is not None and report.false_takeover != before.false_takeover:
            self._record_silence(report.false_takeover.silence_ms)
            text = "false takeover: the owner was silent for %d ms, but is alive; raise fastTakeover.timeout"
            log.warning(text, report.false_takeover.silence_ms)
        if report.state is not before.state:
            log.info("fast takeover: %s. %s", report.state, report.state.text)
