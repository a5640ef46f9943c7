"""The rounds of `make chaos` that judge the status by the client, on the gateway of the example.

If nothing is reported for 30 s after a mistake, a new connection must work, now and after a power-off of the owner. A
harmless event must raise no alarm, and move nothing.
"""

from __future__ import annotations

import collections
import contextlib
import random
import tempfile
import time
from pathlib import Path

from testbed.lan.gateway import Gateway
from testbed.lan.mistakes import MISTAKES, REPORT_S, await_green, client_works, example, reports, shell
from testbed.lan.routers import Router
from testbed.lan.waiting import wait

EVENTS_PER_ROUND = 8
HARMLESS = {
    "the same firewall is loaded": 'nft "$RULES"',
    "a ban with a timeout": 'nft "table inet bans { set s { type mark; timeout 1m; elements = { $$ }; }; }"',
    "a Service is added": "iptables-nft -t nat -N KUBE-SVC-$$; iptables-nft -t nat -A PREROUTING -j KUBE-SVC-$$",
    "a pod starts": "ip link add veth$$ up mtu 1450 type veth",
}
"""Shell commands for one router."""


def play(seed: str, end_s: float, drawn: collections.Counter[str]) -> bool:
    """Run the events of one seed until the monotonic time `end_s`, and count them. Returns whether none has failed."""
    rng = random.Random(seed)
    group = rng.choice(({}, {}, {"virtualMAC": {"vrid": 51}}))
    print(f"chaos: round {seed}: mistakes, {group}", flush=True)
    with tempfile.TemporaryDirectory() as directory, example(Path(directory), **group) as routers:
        try:
            for name in rng.sample([*MISTAKES, *HARMLESS], EVENTS_PER_ROUND):
                if time.monotonic() < end_s:
                    drawn[name] += 1
                    only_owner = name in MISTAKES and MISTAKES[name].on_standby is None
                    router = _owner(routers) if only_owner else rng.choice(routers.routers)
                    print(f"{time.strftime('%T')} {name}: {router.name}, {router.state()}", flush=True)
                    (_mistake if name in MISTAKES else _harmless)(routers, router, name)
        except AssertionError as error:
            print(f"chaos: FAILED: {str(error).partition('--- ')[0]}")
            for router in routers.routers:
                print(f"--- {router.name}: {router.problems()}", *router.log.splitlines()[-30:], sep="\n")
            return False
    return True


def _owner(routers: Gateway) -> Router:
    return next(router for router in routers.routers if router.state() == "Owner")


def _is_reported(routers: Gateway) -> bool:
    with contextlib.suppress(AssertionError):
        return bool(wait(lambda: reports(routers), "a report", REPORT_S))
    return False


def _harmless(routers: Gateway, router: Router, name: str) -> None:
    before = routers.lan.watcher.changes()
    shell(routers, router, HARMLESS[name])
    assert not _is_reported(routers), "a false alarm"
    assert routers.lan.watcher.changes() == before, "the holders of an address have changed"
    assert client_works(routers), "clients are cut off, and nothing is reported"


def _mistake(routers: Gateway, router: Router, name: str) -> None:
    shell(routers, router, MISTAKES[name].make)
    if not _is_reported(routers):
        assert client_works(routers), "clients are cut off, and nothing is reported"
        routers.power_off(owner := _owner(routers))
        wait(lambda: client_works(routers), "traffic after a power-off, as nothing was reported", 10)
        for link in (0, 1):
            routers.port(owner, "forwarding", link)
        routers.start(owner)
    time.sleep(3)  # for a move, and the inspection after it
    shell(routers, router, MISTAKES[name].undo)
    if name == "iptables-legacy drops":  # only a test as the owner shows this repair
        routers.await_copies()
        routers.move_to(router)
    await_green(routers)
    assert client_works(routers), "clients are cut off after the repair, and nothing is reported"
