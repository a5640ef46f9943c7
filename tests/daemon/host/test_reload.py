"""`systemctl reload` with the ExecReload lines of the daemon's unit."""

import sys
from pathlib import Path

import pytest
from typer.testing import CliRunner

from daemon.support import hosts
from daemon.support.lan_pair import MANIFEST
from vyos_cluster.__main__ import app

pytestmark = [pytest.mark.netns, pytest.mark.e2e_long]


def test_reload_checks_the_file_with_the_options_of_the_running_daemon(tmp_path: Path) -> None:
    if reason := hosts.possible():
        pytest.skip(reason)
    file = tmp_path / "another cluster.yaml"
    file.write_text(MANIFEST)
    unit = CliRunner().invoke(app, ["manifest", "systemd-unit"]).stdout
    lines = [line for line in unit.splitlines() if line.startswith(("Type=", "NotifyAccess=", "ExecReload="))]
    program = Path(sys.executable).with_name("vyos-cluster-heartbeat")
    with hosts.host(tmp_path / "host") as host:
        name = host.service("daemon", *lines, f'ExecStart=unshare --net {program} --node=r1 "--config={file}"')
        host.ctl("start", name)
        for text, result in ((MANIFEST, "success"), (f"{MANIFEST}  unicast: true\n", "exit-code")):
            file.write_text(text)
            host.ctl("reload", name)
            assert host.ctl("show", "--value", "--property=ReloadResult", name) == result
            assert host.active(name) == "active"
