"""Follow testbed/README.md, on a testbed of its own. Two blocks run in the background, as in other terminals."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from documents.reading import ROOT
from documents.running import marked
from testbed.shell import quiet

pytestmark = [pytest.mark.e2e_long, pytest.mark.alone, pytest.mark.timeout(600)]

NUMBER = "3"


def test_connection_of_the_tutorial_survives(tmp_path: Path) -> None:
    *steps, server, client, power_off, look, power_on, move_back, clean_up = (
        b.script for b in marked("testbed/README.md", "tutorial")
    )
    received = tmp_path / "received"
    script = [
        *steps,
        f"set -m; ( {server} ) & server=$!",
        "until ip netns exec provider ss -Hltn | grep -q 7000; do sleep 0.1; done",
        f"( sleep 600 | {client} ) > {received} & client=$!",
        "trap 'kill -- -$server -$client' EXIT",
        f"timeout 30 sh -c 'until grep -qx 3 {received}; do sleep 0.1; done'",
        power_off,
        f"timeout 60 sh -c 'until grep -qx 15 {received}; do sleep 0.1; done'",
        look,
        power_on,
        move_back,
        "ip -n vc-node1 address show | grep -q 203.0.113.2",
        f"export later=$(($(tail -n 1 {received}) + 3))",
        f"timeout 60 sh -c 'until grep -qx $later {received}; do sleep 0.1; done'",
        clean_up,
    ]
    environment = os.environ | {"TESTBED_NUMBER": NUMBER}
    text = "\n".join(script).replace("vc-", f"vc{NUMBER}-")
    try:
        with (tmp_path / "output").open("w") as output:
            done = subprocess.run(["bash", "-euc", text], cwd=ROOT, env=environment, stdout=output, stderr=output)
    finally:
        quiet("ip", "netns", "del", "provider")
        subprocess.run([ROOT / "testbed/testbed", "down"], env=environment, check=True)
    printed = (tmp_path / "output").read_text()
    assert done.returncode == 0, printed
    assert received.read_text().split()[:15] == [str(n) for n in range(1, 16)]
    assert all(text in printed for text in ("Connection received on 203.0.113.2", "gateway=node2", "PeerDead")), printed
