"""The log: a stalled reader delays nothing, and only messages that do not fit into the queue are lost."""

from __future__ import annotations

import asyncio
import io
import json
import logging
import os
import re
import threading
import time

import pytest

from vyos_agent.daemon.host.child_process import LINES_MAX, ChildProcesses
from vyos_agent.daemon.process import logs
from vyos_api.runtime import log_format

logger = logging.getLogger("vyos_agent.test")
pytestmark = pytest.mark.usefixtures("root_logger")


class Pipe:
    """A log whose reader can stall."""

    def __init__(self) -> None:
        self._out, end = os.pipe()
        self.stream = os.fdopen(end, "w", buffering=1)
        self.lines: list[str] = []
        self._reader = threading.Thread(target=self._read, daemon=True)

    def read(self) -> None:
        self._reader.start()

    def _read(self) -> None:
        with os.fdopen(self._out) as out:
            self.lines.extend(out)

    def close(self) -> None:
        self.stream.close()
        self._reader.join(10)


def test_stalled_log_reader_does_not_block_the_process() -> None:
    pipe = Pipe()
    log = logs.configure("DEBUG", "text", pipe.stream)
    begin = time.monotonic()
    for number in range(5 * logs.RECORDS_MAX):
        logger.debug("%d %s", number, "x" * 200)  # this level has no rate limit
    assert time.monotonic() - begin < 10, "writing a megabyte into a pipe of 64 KiB without a reader must not block"
    pipe.read()
    deadline = time.monotonic() + 10
    while len(pipe.lines) < logs.RECORDS_MAX and time.monotonic() < deadline:
        time.sleep(0.01)
    logger.info("well again")
    log.finish()
    pipe.close()
    # The notice is not always last: the writing thread may get its first turn late, and then makes room once.
    dropped = [int(match[1]) for line in pipe.lines if (match := re.search(r"(\d+) log lines were dropped", line))]
    assert sum(dropped) + sum("xxx" in line for line in pipe.lines) == 5 * logs.RECORDS_MAX
    assert dropped
    assert "well again" in pipe.lines[-1]


def test_process_exit_waits_a_limited_time_for_the_log() -> None:
    out = io.StringIO()
    log = logs.configure("INFO", "text", out)
    logger.info("last words")
    log.finish()
    assert out.getvalue().endswith("INFO last words\n")
    pipe = Pipe()
    stalled = logs.configure("INFO", "text", pipe.stream)
    for _ in range(3):
        logger.info("x" * 100_000)
    begin = time.monotonic()
    stalled.finish()
    assert time.monotonic() - begin < 3 * logs.CLOSE_S + 4
    pipe.read()
    stalled.finish()
    pipe.close()


def test_json_log_lines_have_exception_fields_and_time() -> None:
    out, words = io.StringIO(), ["now"]
    log = logs.configure("INFO", "json", out)
    try:
        raise KeyError("x")
    except KeyError:
        logger.exception("failed at %s", words)
    log_format.ClusterLogger(logger, "edge/wan", epoch=7, peer=None).info("taken at %s", words)
    words[0] = "later"
    log.finish()
    line, about = map(json.loads, out.getvalue().splitlines())
    assert (line["level"], line["message"]) == ("ERROR", "failed at ['now']")
    assert "KeyError: 'x'" in line["exception"]
    assert about["message"] == "edge/wan: taken at ['now']"
    assert {name: about.get(name) for name in log_format.FIELDS} == {
        "cluster": "edge",
        "group": "wan",
        "epoch": 7,
        "peer": None,
        "reason": None,
    }
    assert "peer" not in about, "fields without a value must be left out"


@pytest.mark.parametrize("is_journal", [True, False])
def test_only_the_journal_gets_priorities(is_journal: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    pipe = Pipe()
    file = os.fstat(pipe.stream.fileno())
    monkeypatch.setenv("JOURNAL_STREAM", f"{file.st_dev}:{file.st_ino if is_journal else 0}")
    log = logs.configure("DEBUG", "text", pipe.stream)
    for level in (logging.DEBUG, logging.INFO, logging.WARNING):
        logger.log(level, "one line")
    logger.error("two lines", exc_info=ValueError())
    log.finish()
    pipe.read()
    pipe.close()
    assert re.findall(r"^<(\d)>", "".join(pipe.lines), re.MULTILINE) == (list("76433") if is_journal else [])


def test_lines_beyond_the_limit_are_counted_and_hide_no_other() -> None:
    stream = io.StringIO()
    log = logs.configure("INFO", "json", stream)
    for text, at_s in (*[("flap", 0)] * (logs.SIMILAR_MAX + 77), ("other", 0), ("flap", logs.SIMILAR_S)):
        logger.handle(logging.makeLogRecord({"msg": text, "levelno": logging.INFO, "created": at_s}))
    log.finish()
    *copies, other, later = (json.loads(line)["message"] for line in stream.getvalue().splitlines())
    assert (len(copies), other, "77" in later) == (logs.SIMILAR_MAX, "other", True)


def test_talkative_script_does_not_hide_the_output_of_another() -> None:
    stream = io.StringIO()
    log = logs.configure("INFO", "text", stream)
    children = ChildProcesses()
    for _ in range(logs.SIMILAR_MAX // LINES_MAX + 1):
        asyncio.run(children.run_hook(["/usr/bin/seq", str(LINES_MAX)], {}, 10))
    asyncio.run(children.run_hook(["/bin/echo", "disk 100% full"], {}, 10))
    log.finish()
    assert stream.getvalue().count("/usr/bin/seq") == logs.SIMILAR_MAX
    assert "disk 100% full" in stream.getvalue()
