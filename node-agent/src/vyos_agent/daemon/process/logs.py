"""Write the log in a separate thread, one line per record, as text or JSON.

A container's log is a pipe. A write blocks while its reader stalls, which must not delay heartbeats.
"""

from __future__ import annotations

import dataclasses
import logging
import logging.handlers
import os
import queue
import sys
import syslog
import threading
from typing import TextIO

from vyos_agent.daemon.process import realtime
from vyos_api.runtime.log_format import JsonFormatter, TextFormatter

LEVELS = ("DEBUG", "INFO", "WARNING", "ERROR")
FORMATS = ("text", "json")
TEXT_FORMAT = "%(asctime)s %(levelname)s %(message)s"
RECORDS_MAX = 1_000
"""Limit of records that wait for the log's reader. Further records are dropped and counted."""
CLOSE_S = 2.0
"""How long the process waits for the log's reader when it ends."""
SIMILAR_MAX = 60
SIMILAR_S = 60.0
"""How many lines one statement may log about one group in this time. A move of a large gateway needs 24."""
STATEMENTS_MAX = 4_096
"""How many statements are tracked for that. The limit only bounds the memory."""
_PRIORITIES = {logging.DEBUG: syslog.LOG_DEBUG, logging.INFO: syslog.LOG_INFO, logging.WARNING: syslog.LOG_WARNING}


def configure(level: str, log_format: str, stream: TextIO | None = None) -> Queued:
    """Log every record of at least `level` to `stream`, stderr by default."""
    stream = stream or sys.stderr
    handler = logging.StreamHandler(stream)
    if _is_journal(stream):  # it records the time and the level itself
        handler.setFormatter(_WithPriority(JsonFormatter() if log_format == "json" else TextFormatter()))
    else:
        handler.setFormatter(JsonFormatter() if log_format == "json" else TextFormatter(TEXT_FORMAT))
    queued = Queued(handler)
    queued.addFilter(_RateLimit())
    root = logging.getLogger()
    root.handlers[:] = [queued]
    root.setLevel(level)
    logging.getLogger("asyncio").setLevel(logging.WARNING)
    return queued


def _is_journal(stream: TextIO) -> bool:
    """Return whether systemd has connected a stream to its journal. See $JOURNAL_STREAM in systemd.exec(5)."""
    if "JOURNAL_STREAM" not in os.environ:
        return False
    try:
        file = os.fstat(stream.fileno())
    except OSError:
        return False
    return os.environ["JOURNAL_STREAM"] == f"{file.st_dev}:{file.st_ino}"


class _WithPriority(logging.Formatter):
    """Begins each line with its syslog priority, as in sd-daemon(3). That includes the lines of a traceback."""

    def __init__(self, formatter: logging.Formatter) -> None:
        super().__init__()
        self._formatter = formatter

    def format(self, record: logging.LogRecord) -> str:
        priority = _PRIORITIES.get(record.levelno, syslog.LOG_ERR)
        return "\n".join(f"<{priority}>{line}" for line in self._formatter.format(record).splitlines())


@dataclasses.dataclass(slots=True)
class _Window:
    since_s: float
    lines: int = 0


class _RateLimit(logging.Filter):
    """Drops the lines of a statement beyond SIMILAR_MAX, as when a trunk flaps or a stranger forges ARP replies.

    Lines with a `reason` always pass. They are the moves, and the problems, which have a limit of their own.
    """

    def __init__(self) -> None:
        super().__init__()
        self._windows: dict[tuple[str, int, str], _Window] = {}

    def filter(self, record: logging.LogRecord) -> bool:
        if record.levelno <= logging.DEBUG or getattr(record, "reason", None):
            return True
        if len(self._windows) >= STATEMENTS_MAX:
            self._windows.clear()
        statement = (record.name, record.lineno, str(record.msg))  # `msg` has the group, but not yet the arguments
        window = self._windows.setdefault(statement, _Window(record.created))
        if abs(record.created - window.since_s) >= SIMILAR_S:  # the wall clock may have been set back
            if window.lines > SIMILAR_MAX:
                record.msg = f"{record.msg} [{window.lines - SIMILAR_MAX} similar lines were omitted before]"
            window.since_s = record.created
            window.lines = 0
        window.lines += 1
        if window.lines == SIMILAR_MAX:
            record.msg = f"{record.msg} [similar lines are omitted for up to a minute]"
        return window.lines <= SIMILAR_MAX


class Queued(logging.handlers.QueueHandler):
    """Passes records to the writing thread. Only `finish` waits."""

    def __init__(self, writer: logging.Handler) -> None:
        self._records: queue.SimpleQueue[logging.LogRecord | None] = queue.SimpleQueue()
        super().__init__(self._records)
        self._writer = writer
        self._dropped = 0
        self._thread = threading.Thread(target=self._write, name="log", daemon=True)
        self._thread.start()

    def prepare(self, record: logging.LogRecord) -> logging.LogRecord:
        """Format the message now, because its arguments may change before it is written."""
        record.msg = record.getMessage()
        record.args = None
        return record

    def enqueue(self, record: logging.LogRecord) -> None:
        """Queue a record, or drop it if the queue is full."""
        if self._records.qsize() >= RECORDS_MAX:
            self._dropped += 1
            return
        if self._dropped:
            text = f"{self._dropped} log lines were dropped because the log's reader was too slow"
            self._records.put(logging.LogRecord(__name__, logging.WARNING, "", 0, text, None, None))
            self._dropped = 0
        self._records.put(record)

    def finish(self) -> None:
        """Wait until everything is written, for at most CLOSE_S. Later records are dropped."""
        self._records.put(None)
        self._thread.join(CLOSE_S)

    def _write(self) -> None:
        realtime.use_worker_priority()
        while (record := self._records.get()) is not None:
            self._writer.handle(record)
