"""The log of real daemons."""

from __future__ import annotations

import base64
from pathlib import Path

import pytest

from daemon.support import values
from testbed.lan.routers import lan
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns


def test_log_has_a_lost_carrier_and_no_key(tmp_path: Path) -> None:
    with lan(tmp_path, "r1", "r2") as network:
        for name, router in network.routers.items():
            router.start("--log-level", "DEBUG")
            for generation in (1, 2):
                router.configure(values.entry(values.config(name, generation=generation)))
        network.all_hear_all()
        network.cable("r2", plugged=False)
        network["r1"].logged("PeerDead")
        network["r2"].logged("InterfaceDown")
        network["r2"].logged("NoHeartbeatLink")
        assert "InterfaceDown cleared" not in network["r2"].log
        assert not network["r1"].reported("Authentication")
        network.cable("r2", plugged=True)
        network["r2"].logged("InterfaceDown cleared")
        network["r2"].logged("NoHeartbeatLink cleared")
        log = network["r1"].log + network["r2"].log

    for key in (values.SECRET, *values.desired().core.keyring.keys.values()):
        for spelling in (key.hex(), base64.b64encode(key).decode(), repr(key)[2:-1]):
            assert spelling not in log


def test_other_secret_is_reported_until_it_is_corrected(tmp_path: Path) -> None:
    with lan(tmp_path, "r1", "r2") as network:
        for name, secret in (("r1", values.SECRET), ("r2", values.SECRET[::-1])):
            network[name].start()
            network[name].configure(values.entry(values.config(name), values.keys(secret)))
        (problem,) = wait(lambda: network["r1"].reported("Authentication"), "the report")
        network["r1"].logged(problem.message)
        network["r2"].configure(values.entry(values.config("r2")))
        network.all_hear_all()
        assert not network["r1"].reported("Authentication")
