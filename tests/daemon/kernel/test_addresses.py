"""The address worker: authority checks, late calls, newest request first, repairs. In memory, then on a real kernel.

A node has *authority* while its lease allows it to hold addresses. The worker must check that before each addition and
renewal, and again after a call that took over 100 ms. The tests set the result with `desk.has_authority`.

`desk.hold({SHARED: 8000})` requests exactly this address, with a lifetime of 8,000 ms. `desk.held` also waits for the
worker, and returns its newest result. `kernel.held` has the lifetimes in seconds, and `kernel.puts` each written batch.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import AsyncIterator

import pytest

from daemon.support.address_worker import OTHER, SHARED, V6, Desk, at_work
from daemon.support.fakes import ETH0, Clock, FakeKernel
from testbed.lan.waiting import TIMEOUT_S, until
from testbed.netns import ip, run, veth
from vyos_agent.core.events import Held
from vyos_agent.daemon.kernel.addresses import address_worker
from vyos_agent.daemon.kernel.addresses.address_diff import Grant
from vyos_agent.daemon.kernel.links.link_monitor import Links
from vyos_agent.daemon.kernel.rtnetlink import Kernel, KernelAddress, ip_address, removal
from vyos_agent.daemon.process.clock import now
from vyos_agent.guardian.plan import Plan
from vyos_api.agent.node_config import Address

ENTRY = KernelAddress(ETH0.index, "192.168.0.123", 24, broadcast="192.168.0.255")
"""SHARED, as the kernel has it."""
OTHER_INDEX = 9
"""An interface without shared addresses."""
SLOW_CALL_MS = 150


@pytest.fixture
def kernel() -> FakeKernel:
    return FakeKernel()


@pytest.fixture
async def desk(kernel: FakeKernel) -> AsyncIterator[Desk]:
    async with at_work(lambda: kernel) as desk:
        yield desk


def test_lifetime_is_rounded_down_to_seconds() -> None:
    """A `due` grant is not written yet. It ignores a delay of up to 100 ms, and gets at least 1 s until it expires."""
    due = Grant(8000, 1000, due=True)
    assert [due.seconds(1000 + late) for late in (0, 100, 101, 1001, 6999, 7999, 8000)] == [8, 8, 7, 6, 1, 1, 0]
    assert [Grant(1000, 0, due=True).seconds(late) for late in (100, 999, 1000)] == [1, 1, 0]
    written = Grant(8000, 1000, due=False)
    assert [written.seconds(1000 + late) for late in (0, 1, 7000, 7001)] == [8, 7, 1, 0], (
        "a repair must not extend the lifetime"
    )


async def test_addresses_of_an_earlier_run_can_be_kept(desk: Desk, kernel: FakeKernel) -> None:
    kernel.held = {ENTRY: 5}
    assert await desk.held({SHARED: 0}) == Held(frozenset({SHARED}), {})
    assert kernel.puts == [], "a lifetime of 0 leaves the address unchanged"


async def test_leftover_is_removed_when_a_configuration_names_it_again(desk: Desk, kernel: FakeKernel) -> None:
    """The address left the spec while the daemon was down, and a standby sends no further Hold.

    The simulator found this with seed 2/108/any.
    """
    kernel.held = {ENTRY: 30}
    desk.worker.rescope(desk.slot, frozenset({OTHER}))
    await desk.held({})
    assert kernel.held
    desk.worker.rescope(desk.slot, frozenset({OTHER, SHARED}))
    await desk.idle()
    assert not kernel.held


async def test_add_renew_and_remove(desk: Desk, kernel: FakeKernel) -> None:
    assert await desk.held({SHARED: 8000, OTHER: 8000}) == Held(frozenset({SHARED, OTHER}), {})
    await desk.held({SHARED: 8000, OTHER: 8000})
    assert len(desk.answers) == 1, "a renewal that changes nothing sends no new answer"
    assert [[p.new for p in batch] for batch in kernel.puts] == [[True, True], [False, False]]
    assert await desk.held({OTHER: 0}) == Held(frozenset({OTHER}), {})
    assert [e.address for e in kernel.held] == [OTHER.ip]
    assert len(kernel.puts) == 2


async def test_guardian_can_remove_an_address_before_the_kernel_has_it(desk: Desk, kernel: FakeKernel) -> None:
    """The daemon may die during the call. The guardian would then notify the peers, and leave the address behind."""
    plans_before_put: list[Plan | None] = []
    kernel.before_put = lambda: plans_before_put.append(desk.plans.read(0))
    desk.release.prepare([(int(socket.AF_INET), 694, ("192.0.2.1", 694), (), b"leave frame")], kept=())
    await desk.held({SHARED: 8000})
    (plan,) = plans_before_put
    assert plan is not None
    removals, _, _ = plan
    assert removals == (removal(ENTRY),)


async def test_encoding_ahead_pauses_for_a_pass(
    desk: Desk, kernel: FakeKernel, monkeypatch: pytest.MonkeyPatch
) -> None:
    """An idle worker encodes the requests for a later takeover, one address at a time. A real request goes first."""
    was_held: list[bool] = []

    def take_over_while_encoding(_: KernelAddress) -> None:
        if not was_held:
            desk.hold({SHARED: 1000})
        was_held.append(ENTRY in kernel.held)

    monkeypatch.setattr(address_worker, "encode_ahead", take_over_while_encoding)
    desk.hold({})
    await until(lambda: len(was_held) == len(desk.slot.named))
    assert was_held == [False, True, True]


@pytest.mark.rule("LEASE-5")
async def test_authority_is_checked_before_every_add_and_renewal(desk: Desk, kernel: FakeKernel) -> None:
    desk.has_authority = False
    assert await desk.held({SHARED: 8000}) == Held(frozenset(), {})
    assert kernel.puts == []
    desk.has_authority = True
    assert await desk.held({SHARED: 8000}) == Held(frozenset({SHARED}), {})
    desk.has_authority = False
    await desk.held({SHARED: 8000})
    assert len(kernel.puts) == 1
    assert ENTRY in kernel.held, "without authority an address is not renewed, but the worker does not remove it either"
    assert await desk.held({}) == Held(frozenset(), {}), "a removal needs no authority"


@pytest.mark.rule("LEASE-6")
async def test_authority_is_checked_again_after_a_slow_call(desk: Desk, kernel: FakeKernel) -> None:
    assert isinstance(desk.clock, Clock)

    def stall() -> None:
        desk.advance(SLOW_CALL_MS)
        desk.has_authority = False

    await desk.held({OTHER: 8000})
    kernel.before_put = stall
    assert await desk.held({SHARED: 8000, OTHER: 8000}) == Held(frozenset(), {})
    assert kernel.held == {}, "an address that was written after the authority ended is deleted"
    kernel.before_put = lambda: None
    desk.has_authority = True
    assert await desk.held({SHARED: 8000, OTHER: 8000}) == Held(frozenset({SHARED, OTHER}), {})


@pytest.mark.rule("LEASE-6")
async def test_authority_is_checked_again_after_a_slow_renewal(desk: Desk, kernel: FakeKernel) -> None:
    def stall() -> None:
        desk.advance(SLOW_CALL_MS)
        desk.has_authority = False

    await desk.held({SHARED: 8000})
    kernel.before_put = stall
    await desk.held({SHARED: 8000})
    assert await desk.idle() == Held(frozenset(), {})
    assert not kernel.held


async def test_renewal_does_not_wait_for_the_event_loop(desk: Desk, kernel: FakeKernel) -> None:
    desk.open("second", OTHER)
    await desk.held({SHARED: 8000})
    called = threading.Event()
    kernel.before_put = called.set
    desk.hold({SHARED: 8000})
    assert called.wait(TIMEOUT_S)


@pytest.mark.rule("LEASE-5")
async def test_authority_is_checked_for_each_cluster(desk: Desk, kernel: FakeKernel) -> None:
    """Both clusters add (8 s, 3 s). The authority ends while the first renews (8 s), so the second must not renew."""
    desk.worker.rescope(desk.slot, frozenset({SHARED}))
    second = desk.open("second", OTHER)
    for _ in range(2):
        desk.hold({SHARED: 8000})
        desk.hold({OTHER: 3000}, second)
        await desk.idle()
        await desk.idle()
        kernel.before_put = lambda: setattr(desk, "has_authority", False)
    assert [put.life_s for batch in kernel.puts for put in batch] == [8, 3, 8]


async def test_failed_renewal_is_repeated_despite_a_concurrent_check(desk: Desk, kernel: FakeKernel) -> None:
    def fail() -> None:
        kernel.before_put = lambda: None
        desk.worker.check(None)
        raise OSError

    await desk.held({SHARED: 8000})
    kernel.held[ENTRY], kernel.before_put = 3, fail
    await desk.held({SHARED: 8000})
    await desk.idle()
    assert kernel.held == {ENTRY: 8}


async def test_late_renewal_uses_the_remaining_lifetime(desk: Desk, kernel: FakeKernel) -> None:
    await desk.held({SHARED: 8000})
    desk.advance(5000)
    desk.worker.hold(desk.slot, {SHARED: 8000}, desk.clock() - 1500)
    await desk.idle()
    await desk.idle()
    assert kernel.puts[-1][0].life_s == 6


async def test_repair_uses_the_lifetime_of_the_last_renewal(desk: Desk, kernel: FakeKernel) -> None:
    for _ in range(3):
        await desk.held({SHARED: 8000})
        desk.advance(2000)
    kernel.held.clear()
    desk.worker.check(None)
    await desk.idle()
    assert kernel.held == {ENTRY: 6}


async def test_address_added_by_a_slow_call_stays_with_authority(desk: Desk, kernel: FakeKernel) -> None:
    kernel.before_put = lambda: desk.advance(SLOW_CALL_MS)
    assert await desk.held({SHARED: 8000}) == Held(frozenset({SHARED}), {})
    assert len(desk.authority_checks) == 2


async def test_late_call_uses_the_remaining_lifetime(desk: Desk, kernel: FakeKernel) -> None:
    desk.worker.hold(desk.slot, {SHARED: 8000, OTHER: 8000}, desk.clock() - 2500)
    await desk.idle()
    assert [p.life_s for p in kernel.puts[0]] == [5, 5]


async def test_newest_request_replaces_earlier_ones(desk: Desk, kernel: FakeKernel) -> None:
    await desk.held({SHARED: 8000, OTHER: 8000})
    with desk.worker._lock:  # noqa: SLF001 - the worker must not run between the two requests
        desk.hold({SHARED: 8000, OTHER: 8000})
        desk.hold({SHARED: 0})
    assert await desk.idle() == Held(frozenset({SHARED}), {})
    assert [(p.entry.address, p.new) for p in kernel.puts[1]] == [(SHARED.ip, False)]
    assert len(kernel.puts) == 2


async def test_answer_to_an_older_request_is_not_delivered(desk: Desk, kernel: FakeKernel) -> None:
    kernel.before_put = lambda: desk.hold({})
    await desk.held({SHARED: 8000})
    assert await desk.idle() == Held(frozenset(), {}), "the answer must belong to the newest request"
    assert desk.answers == [Held(frozenset(), {})]
    assert kernel.held == {}


async def test_refused_address_is_reported_and_the_others_stay(
    desk: Desk, kernel: FakeKernel, caplog: pytest.LogCaptureFixture
) -> None:
    kernel.refuses = {SHARED.ip: 13}
    assert await desk.held({SHARED: 8000, OTHER: 8000}) == Held(frozenset({OTHER}), {SHARED: "refused here"})
    await desk.held({SHARED: 8000, OTHER: 8000})
    assert caplog.text.count("refused here") == 1
    kernel.refuses = {}
    assert await desk.held({SHARED: 8000, OTHER: 8000}) == Held(frozenset({SHARED, OTHER}), {})


async def test_address_removed_externally_is_restored_with_its_remaining_lifetime(
    desk: Desk, kernel: FakeKernel
) -> None:
    assert isinstance(desk.clock, Clock)
    await desk.held({SHARED: 8000})
    del kernel.held[ENTRY]
    desk.clock.ms += 2500
    desk.worker.check(ETH0.index)
    await desk.idle()
    assert kernel.held == {ENTRY: 5}
    await desk.held({SHARED: 8000})
    assert desk.answers == 2 * [Held(frozenset({SHARED}), added=frozenset({SHARED}))], "a renewal is no addition"


@pytest.mark.rule("LEASE-5")
async def test_expired_address_is_not_restored(desk: Desk, kernel: FakeKernel) -> None:
    assert isinstance(desk.clock, Clock)
    await desk.held({SHARED: 8000})
    del kernel.held[ENTRY]
    desk.clock.ms += 8000
    desk.worker.check(None)
    assert await desk.idle() == Held(frozenset(), {})
    assert kernel.held == {}


async def test_events_on_other_interfaces_are_ignored(desk: Desk, kernel: FakeKernel) -> None:
    await desk.held({SHARED: 8000})
    del kernel.held[ENTRY]
    desk.worker.check(OTHER_INDEX)
    await desk.idle()
    assert kernel.held == {}, "an event on another interface must not trigger a check"


async def test_lasting_failure_of_the_address_dump_is_reported(desk: Desk, kernel: FakeKernel) -> None:
    await desk.held({})
    kernel.broken = True
    desk.hold({SHARED: 8000})
    await until(lambda: desk.answers[-1] == Held(frozenset(), {SHARED: "no room"}))
    kernel.broken = False
    assert await desk.held({SHARED: 8000}) == Held(frozenset({SHARED}), {})


async def test_clusters_have_independent_addresses(desk: Desk, kernel: FakeKernel) -> None:
    second = desk.open("second", OTHER)
    await desk.held({SHARED: 8000})
    desk.hold({OTHER: 8000}, second)
    await desk.idle()
    desk.worker.rescope(desk.slot, frozenset({SHARED}))
    await desk.held({})
    assert [e.address for e in kernel.held] == [OTHER.ip]
    desk.worker.close(second)
    await desk.idle()
    assert kernel.held == {}


async def test_internal_error_is_reported(kernel: FakeKernel) -> None:
    desk = Desk(lambda: kernel)
    kernel.before_put = lambda: 1 / 0  # type: ignore[assignment, return-value]
    desk.hold({SHARED: 8000})
    await until(lambda: desk.crashes)
    assert isinstance(desk.crashes[0], ZeroDivisionError)
    desk.worker.join()


# -- with a real kernel


def addresses() -> str:
    return ip("-o", "addr", "show", "dev", "eth0")


@pytest.mark.netns
@pytest.mark.usefixtures("own_netns")
class TestRealKernel:
    @pytest.fixture
    async def desk(self, own_netns: None) -> AsyncIterator[Desk]:
        async with at_work(Kernel, now) as desk:
            yield desk

    async def test_cluster_reads_of_other_clusters_only_what_a_route_depends_on(self, desk: Desk) -> None:
        ip("addr", "add", "10.1.0.1/24", "dev", "eth0")
        ip("addr", "add", "10.1.0.2/24", "dev", "eth0")
        primary, secondary, host = (Address(text, 24, "eth0") for text in ("192.168.0.1", "192.168.0.2", "10.1.0.3"))
        desk.hold(dict.fromkeys((primary, secondary, host), 60_000), desk.open("other", primary, secondary, host))
        await desk.idle()
        await desk.held({SHARED: 60_000})
        with contextlib.closing(Kernel()) as kernel:
            entries = kernel.addresses(socket.if_nametoindex("eth0"), of_cluster={ip_address(SHARED.ip).packed})
        read = {entry.address for entry in entries if entry.ip.version == 4}
        assert read == {"10.1.0.1", "10.1.0.2", primary.ip, SHARED.ip}

    async def test_address_in_a_subnet_of_the_node_has_a_host_prefix(self, desk: Desk) -> None:
        ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
        ip("addr", "add", "fd00::11/64", "dev", "eth0", "nodad")
        ip("route", "add", "default", "via", "192.168.0.1")
        assert await desk.held({SHARED: 60_000, V6: 60_000}) == Held(frozenset({SHARED, V6}), {})
        assert "192.168.0.123/32" in addresses()
        assert "fd00::123/128" in addresses()
        for target in ("192.168.0.5", "10.9.9.9"):
            assert "src 192.168.0.11 " in ip("route", "get", target), (
                "the router's own connections must use its own address"
            )
        assert "src fd00::11 " in ip("route", "get", "fd00::5")
        assert await desk.held({}) == Held(frozenset(), {})
        assert "123" not in addresses()

    async def test_removing_a_shared_address_keeps_the_others(self, desk: Desk) -> None:
        """Other addresses survive the removal of a shared primary address, by request or by the end of its lifetime."""
        run("sysctl", "-qw", "net.ipv4.conf.all.promote_secondaries=0", "net.ipv4.conf.eth0.promote_secondaries=0")
        for end in ("removed", "expired"):
            assert await desk.held({SHARED: 1000}) == Held(frozenset({SHARED}), {})
            assert "192.168.0.123/24 brd 192.168.0.255" in addresses()
            ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
            assert "192.168.0.11/24 scope global secondary" in addresses()
            if end == "removed":
                await desk.held({})
            else:
                await until(lambda: "192.168.0.123" not in addresses())
            assert "192.168.0.11/24" in addresses(), end
            ip("addr", "flush", "dev", "eth0")

    @pytest.mark.parametrize("other_prefix", [24, 16, 25])
    async def test_clusters_with_overlapping_subnets_keep_their_routes(self, desk: Desk, other_prefix: int) -> None:
        other = Address("192.168.0.125", other_prefix, "eth0")
        slot = desk.open("other", other)
        await desk.held({SHARED: 60_000})
        desk.hold({other: 60_000}, slot)
        assert await desk.idle() == Held(frozenset({other}), {})
        await desk.held({})
        assert "192.168.0.123" not in addresses()
        assert "dev eth0 src 192.168.0.125 " in ip("route", "get", "192.168.0.5")

    @pytest.mark.parametrize(
        ("own", "mistyped", "neighbor"),
        [
            ("192.168.0.11/24", Address("192.168.0.100", 25, "peer0"), "192.168.0.12"),
            ("192.168.0.11/24", Address("192.168.0.100", 24, "peer0"), "192.168.0.12"),
            ("fd00::11/64", Address("fd00::100", 64, "peer0"), "fd00::12"),
        ],
    )
    async def test_subnet_of_another_interface_is_refused(
        self, desk: Desk, own: str, mistyped: Address, neighbor: str
    ) -> None:
        """The route of such an address would cut the node off from its LAN. DHCP clients set such metrics."""
        ip("addr", "add", own, "dev", "eth0", "metric", "1024")
        held = await desk.held({mistyped: 60_000})
        assert "dev eth0" in ip("route", "get", neighbor)
        assert held is not None
        assert held.addresses == frozenset()
        assert mistyped in held.failed

    async def test_edit_to_the_wrong_interface_is_refused(self, desk: Desk) -> None:
        ip("addr", "add", "192.168.0.11/24", "dev", "eth0", "metric", "1024")
        await desk.held({SHARED: 60_000})
        mistyped = Address(SHARED.ip, 24, "peer0")
        held = await desk.held({mistyped: 60_000})
        assert "dev eth0" in ip("route", "get", "192.168.0.12")
        assert held is not None
        assert "192.168.0.0/24" in held.failed[mistyped]

    async def test_port_of_a_bridge_is_refused_for_the_subnet_of_the_bridge(self, desk: Desk) -> None:
        ip("link", "add", "br0", "up", "type", "bridge")
        ip("link", "set", "eth0", "master", "br0")
        ip("addr", "add", "192.168.0.11/24", "dev", "br0")
        held = await desk.held({SHARED: 60_000})
        assert held is not None
        assert "192.168.0.0/24" in held.failed[SHARED]

    async def test_default_route_without_a_gateway_is_no_subnet(self, desk: Desk) -> None:
        """PPPoE and WireGuard have such routes."""
        ip("addr", "add", "203.0.113.7/32", "dev", "peer0")
        ip("route", "add", "default", "dev", "peer0")
        assert await desk.held({SHARED: 60_000}) == Held(frozenset({SHARED}), {})

    async def test_address_of_the_node_is_refused(self, desk: Desk) -> None:
        ip("addr", "add", "192.168.0.123/24", "dev", "eth0")
        ip("addr", "add", "192.168.0.124/32", "dev", "lo")
        held = await desk.held({SHARED: 60_000, OTHER: 60_000})
        assert held is not None
        assert held.addresses == frozenset()
        assert held.failed.keys() == {SHARED, OTHER}
        await desk.held({})
        assert "192.168.0.123/24" in addresses()
        assert "forever" in ip("addr", "show", "dev", "eth0")

    async def test_link_local_address_on_two_interfaces(self, desk: Desk) -> None:
        one, two = Address("fe80::1", 64, "eth0"), Address("fe80::1", 64, "peer0")
        second = desk.open("second", two)
        assert await desk.held({one: 60_000}) == Held(frozenset({one}), {})
        desk.hold({two: 60_000}, second)
        assert await desk.idle() == Held(frozenset({two}), {})
        assert await desk.held({one: 60_000, SHARED: 60_000}) == Held(frozenset({one, SHARED}), {})
        desk.worker.close(second)
        await desk.idle()
        assert "inet6 fe80::1/" in addresses()
        assert "inet6 fe80::1/" not in ip("addr", "show", "dev", "peer0")

    async def test_restarted_worker_removes_former_addresses(self, desk: Desk) -> None:
        ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
        await desk.held({SHARED: 60_000, V6: 60_000})
        async with at_work(Kernel, now) as second:
            assert await second.held({}) == Held(frozenset(), {})
        assert "123" not in addresses()
        assert "192.168.0.11/24" in addresses()

    @pytest.mark.parametrize("address", [SHARED, V6])
    async def test_address_removed_externally_is_restored(self, desk: Desk, address: Address) -> None:
        links = Links(on_links=lambda links: None, on_address=desk.worker.check, own_port=lambda: desk.worker.port)
        links.start()
        await desk.held({address: 60_000})
        ip("addr", "del", f"{address.ip}/{address.prefix}", "dev", "eth0")
        assert address.ip not in addresses()
        await until(lambda: address.ip in addresses())
        await links.close()

    async def test_address_is_added_again_after_the_interface_was_recreated(self, desk: Desk) -> None:
        await desk.held({SHARED: 60_000})
        ip("link", "del", "eth0")
        desk.worker.check(None)
        assert await desk.idle() == Held(frozenset(), {SHARED: "there is no interface eth0"})
        veth()
        assert await desk.held({SHARED: 60_000}) == Held(frozenset({SHARED}), {})

    async def test_interface_by_its_alternative_name(self, desk: Desk) -> None:
        ip("link", "property", "add", "dev", "eth0", "altname", "the-lan-of-this-router")
        address = Address("192.168.0.125", 24, "the-lan-of-this-router")
        assert await desk.held({address: 60_000}) == Held(frozenset({address}), {})
        assert "192.168.0.125/24" in addresses()


@pytest.mark.parametrize("cause", ["gate", "removed", "lifetime"])
async def test_renewal_is_written_after_a_change(kernel: FakeKernel, cause: str) -> None:
    """Only the core skips renewals. The worker writes one even 10 ms after the last, whatever happened to that one."""
    at_ms = 0
    async with at_work(lambda: kernel, lambda: at_ms) as desk:
        await desk.held({SHARED: 1000})
        desk.has_authority = cause != "gate"
        await desk.held({SHARED: 2000 if cause == "lifetime" else 1000})
        desk.has_authority = True
        at_ms = 10
        if cause == "removed":
            kernel.held.clear()
            desk.worker.check(None)
            await desk.idle()
        kernel.puts.clear()
        desk.worker.hold(desk.slot, {SHARED: 1000}, at_ms)
        await desk.idle()
    assert [put.life_s for (put,) in kernel.puts] == [1]
