"""No text from outside the daemon adds a line to a verdict, to a hook's variable or to the log."""

from __future__ import annotations

import asyncio
import io
import json
import logging
import subprocess
import sys
import traceback
from collections.abc import Callable
from pathlib import Path

import msgspec
import pytest

from daemon.support import values
from daemon.support.in_process_daemon import at_work, first
from daemon.support.lan_pair import MANIFEST
from testbed.netns import ip
from vyos_agent.daemon import program
from vyos_agent.daemon.host.child_process import ChildProcesses
from vyos_agent.daemon.host.hooks import HookCall
from vyos_agent.daemon.process import logs
from vyos_api.agent.node_config import Check, ExecProbe
from vyos_api.runtime.log_format import ClusterLogger
from vyos_api.status import from_daemon, group_verdict
from vyos_api.status.problems import Problem, complete
from vyos_operator import logs as operator_logs

FORGED = "x\nBcc: mallory\r\n\n\x0b\x0c\x1c\x1d\x1e\x85\u2028\u2029\x1b[2K\x9b\x08\x7f\u202e\n"
"""Every character at which `str.splitlines` splits, and some that control a terminal."""
ESCAPED = ascii(FORGED)[1:-1]
ORDINARY = r"C:\new 'Größe' 100% → 路由器"

logger = logging.getLogger("vyos_agent.test")
pytestmark = pytest.mark.usefixtures("root_logger")


def logged(write: Callable[[], object], log_format: str = "text") -> str:
    stream = io.StringIO()
    log = logs.configure("INFO", log_format, stream)
    write()
    log.finish()
    return stream.getvalue()


def nested_error(text: str) -> Exception:
    """Return an error that has the text in its context, in its cause, and in a member of a group."""
    try:
        try:
            raise OSError(text)
        except OSError as error:
            member = ValueError(text)
            member.__cause__ = RuntimeError(text)
            raise ExceptionGroup(text, [member]) from error
    except ExceptionGroup as group:
        return group


@pytest.mark.threat("LOCAL-10")
@pytest.mark.parametrize(("text", "expected"), [(FORGED, ESCAPED), (ESCAPED, ESCAPED), (ORDINARY, ORDINARY)])
def test_problem_is_escaped_once_however_it_is_made(text: str, expected: str) -> None:
    fields = {"kind": "Service", "name": "web", "state": "Failed", "message": text, "cause": text}
    created = Problem("Service", "web", "Failed", message=text, cause=text)
    decoded = msgspec.json.decode(json.dumps(fields), type=Problem)
    for problem in (created, decoded, complete(decoded, "r1")):
        assert (problem.message, problem.cause) == (expected, expected)
    assert complete(Problem("Service", f"<{text}>", "Failed"), "r1").message.endswith(f"<{expected}>")


@pytest.mark.threat("LOCAL-10")
def test_variable_of_a_hook_is_one_line() -> None:
    environment = HookCall("acquire", "edge", "lan", {"PEER": FORGED + "\0", "NODE": ORDINARY}).environment()
    assert environment["VYOS_CLUSTER_PEER"] == ESCAPED + r"\x00"
    assert environment["VYOS_CLUSTER_NODE"] == ORDINARY


@pytest.mark.threat("LOCAL-10")
@pytest.mark.parametrize("log_format", logs.FORMATS)
def test_log_message_is_one_line(log_format: str) -> None:
    (line,) = logged(lambda: logger.warning("%s %s", FORGED, ORDINARY), log_format).splitlines()
    message = json.loads(line)["message"] if log_format == "json" else line
    assert message.endswith(f"{ESCAPED} {ORDINARY}")


def test_log_message_of_the_operator_is_one_line() -> None:
    stream = io.StringIO()
    operator_logs.configure("text", stream)
    logger.warning("%s", FORGED)
    assert stream.getvalue().endswith(f": {ESCAPED}\n")


@pytest.mark.parametrize("arguments", [(), ("rejected",)])
def test_cluster_name_is_no_format_string(arguments: tuple[str, ...]) -> None:
    message = "%s" if arguments else "rejected"
    assert logged(lambda: ClusterLogger(logger, "a%d").error(message, *arguments)).endswith(" a%d: rejected\n")


@pytest.mark.parametrize("log_format", logs.FORMATS)
def test_traceback_keeps_its_lines_and_gets_no_others(log_format: str) -> None:
    output = logged(lambda: logger.error("failed", exc_info=nested_error("harmless")), log_format)
    forged_output = logged(lambda: logger.error("failed", exc_info=nested_error(FORGED)), log_format)
    if log_format == "json":
        output = json.loads(output)["exception"]
        forged_output = json.loads(forged_output)["exception"]
    assert "".join(traceback.format_exception(nested_error("harmless"))).rstrip("\n") in output
    assert len(forged_output.splitlines()) == len(output.splitlines())
    assert forged_output.count("Bcc: mallory") == output.count("harmless")


@pytest.mark.parametrize("module", ["vyos_agent.conntrack.__main__", "vyos_agent.exporter"])
def test_exception_that_ends_a_process_adds_no_line(module: str) -> None:
    code = f"""
import asyncio, logging, sys, {module} as program
def run(work, **options):
    work.close()
    logging.getLogger("asyncio").error("%s", {FORGED!r})
    raise ValueError({FORGED!r})
asyncio.run = run
program.main()
"""
    lines = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False).stderr.split("\n")
    assert (lines[0], lines[-2]) == (ESCAPED, f"ValueError: {ESCAPED}")


@pytest.mark.threat("LOCAL-10")
def test_output_of_a_script_keeps_its_prefixed_lines() -> None:
    script = ChildProcesses().run_hook(["/usr/bin/printf", r"a\tb\n\033[1Ac\rd"], {}, 10)
    lines = logged(lambda: asyncio.run(script)).splitlines()
    assert [line.partition("/usr/bin/printf: ")[2] for line in lines] == ["a\tb", r"\x1b[1Ac", "d"]


def test_invalid_file_gets_one_line_for_each_field(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    file = tmp_path / "cluster\n.yaml"
    file.write_text(f"{MANIFEST}  {json.dumps(FORGED)}: 1\n  unknown: 1\n")
    assert program.main(["--node", "r1", "--config", str(file), "--check"]) == program.BAD_USAGE
    forged, ordinary = sorted(capsys.readouterr().err.splitlines(), key=lambda line: "unknown:" in line)
    assert ("mallory" in forged, "spec.unknown" in ordinary) == (True, True)


@pytest.mark.threat("LOCAL-10")
@pytest.mark.netns
@pytest.mark.usefixtures("own_netns")
async def test_file_name_and_request_add_no_line_to_the_status(tmp_path: Path) -> None:
    """The error of the check quotes the name of the hooks' directory."""
    ip("addr", "add", "192.168.0.11/24", "dev", "eth0")
    directory = tmp_path / FORGED
    directory.mkdir()
    check = Check("web", ExecProbe("missing"), interval_ms=50, timeout_ms=5_000, fall=1, rise=1)
    async with at_work(tmp_path / "state", directory) as desk:
        (rejection,) = await desk.configure(first(groups=(values.group(checks=(check,)),)), first(cluster=FORGED))
        assert rejection.startswith(ESCAPED)
        assert rejection.isprintable()
        await desk.owns("edge")
        (group,) = from_daemon.groups(await desk.daemon.reports.status(None, 0))
    assert ESCAPED in group_verdict.of_daemon(group, has_rejection=False).sentence


@pytest.mark.netns
@pytest.mark.usefixtures("own_netns")
async def test_every_error_of_an_invalid_file_is_logged(tmp_path: Path) -> None:
    errors = [f"spec.field{number}: is unknown" for number in range(2 * logs.SIMILAR_MAX)]
    async with at_work(tmp_path) as desk:
        output = logged(lambda: desk.daemon.reject_file("\n".join(errors)))
    assert [error for error in errors if error not in output] == []
