"""A new configuration removes the owner from its group, and reaches the members one after the other."""

from __future__ import annotations

import signal
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from daemon.support.lan_pair import SHARED, D, K
from testbed.lan.routers import Lan, lan
from testbed.lan.waiting import wait

pytestmark = pytest.mark.netns

MANIFEST = f"""
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {{name: edge, generation: GENERATION}}
spec:
  interfaces: [eth0]
  keepaliveInterval: {K}ms
  deadInterval: {D}ms
  monitorDeadInterval: {D}ms
  initDeadInterval: 4s
  preSharedSecret: {{value: S3cr#t}}
  groups:
    - {{name: cluster, primary: PRIMARY, secondaries: [SECONDARIES], services: [{SHARED}/24/eth0]}}
"""


@pytest.fixture
def three(tmp_path: Path) -> Iterator[Lan]:
    with lan(tmp_path, "r1", "r2", "r3") as network:
        yield network


def manifest(path: Path, generation: int, *members: str) -> Path:
    text = MANIFEST.replace("GENERATION", str(generation)).replace("PRIMARY", members[0])
    path.write_text(text.replace("SECONDARIES", ", ".join(members[1:])))
    return path


def test_owner_removed_from_the_configuration_file_hands_over(three: Lan, tmp_path: Path) -> None:
    files = {name: tmp_path / f"{name}.yaml" for name in three.routers}
    for name, file in files.items():
        three[name].start("--config", str(manifest(file, 1, "r1", "r2", "r3")))
    three.held_by("r1")
    three.all_hear_all()
    since = time.monotonic()
    for name in ("r1", "r3", "r2"):
        manifest(files[name], 2, "r2", "r3")
        three[name].send(signal.SIGHUP)
    three.held_by("r2")
    assert three.watcher.without_holder_s(SHARED, since) == 0
    wait(lambda: three["r1"].cluster()["groups"] == [], "r1 to be a member of nothing")
