"""`make demo` as a user without root runs it, in a copy of the repository and with empty caches."""

from __future__ import annotations

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path

import pytest

from documents import reading
from documents.running import marked
from testbed import sources
from testbed.shell import children, run, wait

pytestmark = [pytest.mark.e2e_long, pytest.mark.alone, pytest.mark.timeout(600), pytest.mark.root("a second user")]
USER = 64_123
"""An ID that no other process has."""
AS_USER = ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups")
WITHOUT_NFT = ("unshare", "--mount", "sh", "-ec", 'mount --bind /dev/null "$(command -v nft)"; exec "$@"', "sh")


@pytest.fixture(scope="module")
def home() -> Iterator[Path]:
    with tempfile.TemporaryDirectory() as folder:
        sources.copy(Path(folder, "clone"))
        run("chown", "-R", f"{USER}:{USER}", folder)
        yield Path(folder)


def make_demo(home: Path, *variables: str) -> list[str]:
    kept = [f"{name}={value}" for name, value in os.environ.items() if name.upper().endswith(("_PROXY", "_CERT_FILE"))]
    environment = ["env", "-i", f"HOME={home}", "PATH=/usr/bin:/bin", *kept]
    return [*environment, "make", "-C", str(home / "clone"), "demo", *variables]


def processes() -> list[str]:
    """Return the command lines of the user's processes. A zombie has none."""
    lines = []
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # it has ended
            if process.stat().st_uid == USER:
                lines.append((process / "cmdline").read_text())
    return list(filter(None, lines))


def test_machine_that_allows_no_form_gets_nothing_installed(home: Path) -> None:
    forbid = 'echo 0 >/proc/sys/user/max_user_namespaces; exec "$@"'
    command = [*AS_USER, "unshare", "--map-root-user", "sh", "-ec", forbid, "sh", *make_demo(home)]
    result = subprocess.run(command, capture_output=True, text=True)
    assert result.returncode != 0
    assert "user.max_user_namespaces" in result.stderr
    assert not (home / "clone/.venv").exists()
    assert os.listdir(home) == ["clone"]


def test_gateway_fails_over_and_the_documented_commands_work_in_its_shell(home: Path) -> None:
    script = "".join(block.script for block in reading.fences("docs/start.md") if "demo" in block.ways)
    output = run(*AS_USER, *make_demo(home, "KEEP=1"), stdin=f"set -e; exec 2>&1\n{script}echo all have passed\n")
    assert "all have passed" in output, output
    assert sorted(os.listdir(home)) == [".cache", "clone"]
    assert processes() == []


def test_standby_without_nat_is_reported_as_the_readme_shows(home: Path) -> None:
    (block,) = marked("README.md", "demo without NAT")
    commands = [
        "set -e; exec 2>&1",
        "on node1 nft flush chain inet gateway postrouting",
        "timeout 60 sh -c 'until kubectl get vyosclusters | grep -q NoNAT; do sleep 1; done'",
        "timeout 60 sh -c 'until vyos-cluster status --node node1 | grep -q source.NAT; do sleep 1; done'",
        block.script,
        "on node1 nft -f examples/gateway.nft",
        "kubectl wait vyoscluster/gateway --for=condition=FailoverReady --timeout=60s",
        "vyos-cluster drill",
        "echo all have passed",
    ]
    output = run(*AS_USER, *make_demo(home, "KEEP=1"), stdin="\n".join(commands) + "\n")
    assert "all have passed" in output, output
    assert set(block.printed) <= set(reading.comparable(output)), output


@pytest.mark.parametrize("depth", [0, 1], ids=["make", "its child"])
def test_floating_ip_fails_over_without_nft_and_sigkill_leaves_no_process(home: Path, depth: int) -> None:
    command = [*WITHOUT_NFT, *AS_USER, *make_demo(home, "KEEP=1")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as make:
        assert make.stdout is not None
        print("echo in the shell", file=make.stdin, flush=True)
        assert "in the shell\n" in make.stdout
        assert any("kube-apiserver" in line for line in processes())
        run("kill", "-KILL", str([make.pid, *children(make.pid)][depth]))
        wait(lambda: not processes(), 30, "the lab's processes to end")
