"""Start a gateway with connection sync, and read its routers' conntrack entries and problems."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from testbed.lan.gateway import Gateway, gateway
from testbed.lan.routers import Router
from testbed.programs import packages


@contextlib.contextmanager
def started(
    tmp_path: Path, *rules: str, names: tuple[str, ...] = ("r1", "r2"), drops_stray: bool = False, **group: Any
) -> Iterator[Gateway]:
    packages.require(["conntrack"])
    with gateway(tmp_path, names, group={"connectionSync": {}, **group}) as routers:
        routers.load_firewall(*rules, drops_stray=drops_stray)
        routers.start_all()
        routers.await_copies()
        yield routers


def entries(router: Router, *match: str) -> list[str]:
    return router.exec("conntrack", "-L", *match).splitlines()


def problems(router: Router) -> dict[str, str]:
    return {problem.state: problem.message for problem in router.reported("Connections")}
