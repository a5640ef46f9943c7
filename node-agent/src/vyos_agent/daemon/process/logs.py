"""Write the log in a separate thread, one line per record, as text or JSON.

A container's log is a pipe. A write blocks while its reader stalls, which must not delay heartbeats.
"""

from __future__ import annotations

import logging
import logging.handlers
import queue
import sys
import threading
from typing import TextIO

from vyos_agent.daemon.process import realtime
from vyos_api.runtime.log_format import JsonFormatter

LEVELS = ("DEBUG", "INFO", "WARNING", "ERROR")
FORMATS = ("text", "json")
TEXT_FORMAT = "%(asctime)s %(levelname)s %(message)s"
RECORDS_MAX = 1_000
"""Limit of records that wait for the log's reader. Further records are dropped and counted."""
CLOSE_S = 2.0
"""How long the process waits for the log's reader when it ends."""


def configure(level: str, log_format: str, stream: TextIO | None = None) -> Queued:
    """Log every record of at least `level` to `stream`, stderr by default."""
    handler = logging.StreamHandler(stream or sys.stderr)
    handler.setFormatter(JsonFormatter() if log_format == "json" else logging.Formatter(TEXT_FORMAT))
    queued = Queued(handler)
    root = logging.getLogger()
    root.handlers[:] = [queued]
    root.setLevel(level)
    logging.getLogger("asyncio").setLevel(logging.WARNING)
    return queued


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
            self._records.put(logging.makeLogRecord({"name": __name__, "levelname": "WARNING", "msg": text}))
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
