"""Sockets for heartbeats that cannot be opened: retries, and their end."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Callable
from typing import Any, TypeVar

import pytest

from daemon.support import values
from daemon.support.fakes import ETH0
from testbed.lan.waiting import until
from vyos_agent.daemon.kernel.addresses.node_addresses import NodeAddresses
from vyos_agent.daemon.kernel.rtnetlink import Link
from vyos_agent.daemon.transport import heartbeats as module
from vyos_agent.daemon.transport.endpoints import endpoints_of
from vyos_agent.daemon.transport.heartbeats import Heartbeats
from vyos_agent.daemon.transport.memberships import Memberships, refresh
from vyos_agent.daemon.transport.unicast import Unicast

T = TypeVar("T")


class Links:
    """One interface, and a kernel that opens no socket."""

    def __init__(self) -> None:
        self.attempts = 0

    def get(self, name: str) -> Link | None:
        return ETH0 if name == "eth0" else None

    async def run(self, work: Callable[[], T]) -> T:
        self.attempts += 1
        await asyncio.sleep(0)
        raise OSError(errno.EACCES, "Permission denied")


@pytest.fixture
def links(monkeypatch: pytest.MonkeyPatch) -> Links:
    monkeypatch.setattr(module, "RETRY_S", 0.01)
    return Links()


async def opened(links: Links) -> Heartbeats:
    desired = values.desired()
    fake: Any = links
    heartbeats = Heartbeats(
        desired, endpoints_of(desired), fake, NodeAddresses(fake), Unicast(), Memberships(fake, refresh), lambda: None
    )
    await heartbeats.apply(desired, endpoints_of(desired))
    heartbeats.listen()
    return heartbeats


async def test_closed_heartbeats_open_no_socket(links: Links) -> None:
    heartbeats = await opened(links)
    await heartbeats.close()
    before = links.attempts
    await asyncio.sleep(10 * module.RETRY_S)  # a retry that is still scheduled would be due
    assert links.attempts == before


async def test_reason_why_a_socket_cannot_be_opened_is_logged_once(
    links: Links, caplog: pytest.LogCaptureFixture
) -> None:
    heartbeats = await opened(links)
    await until(lambda: links.attempts >= 4)
    await heartbeats.close()
    assert caplog.text.count("no heartbeats on eth0: Permission denied") == 1
