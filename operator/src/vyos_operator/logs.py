"""Log configuration: one line for each record, as text or as JSON. It applies to kopf's log, too."""

from __future__ import annotations

import logging
import sys
import traceback
from typing import TextIO

from kubernetes.aio.client import ApiException
from kubernetes.aio.leaderelection.resourcelock import leaselock

from vyos_api.runtime.log_format import JsonFormatter, TextFormatter

TEXT_FORMAT = "%(asctime)s %(levelname)s %(name)s: %(message)s"
RETRYING = ("kopf.", "kubernetes.", "vyos_operator.kube.watch_audit")
"""The loggers that report each attempt. In an outage, kopf alone would log more than two errors a second."""
PAUSE_S = 60
"""How long a line of those loggers must not have occurred before it is logged again."""


def configure(log_format: str, stream: TextIO | None = None) -> None:
    """Log to `stream` (default: stderr) at level INFO. At DEBUG, kopf would log whole objects, including secrets."""
    handler = logging.StreamHandler(stream or sys.stderr)
    handler.setFormatter(JsonFormatter() if log_format == "json" else TextFormatter(TEXT_FORMAT))
    handler.addFilter(_Repeats())
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(logging.INFO)
    logging.getLogger("kopf.objects").setLevel(logging.WARNING)  # it logs every event of every watch
    logging.getLogger(leaselock.__name__).addFilter(_shorten)
    logging.getLogger("aiohttp.server").addFilter(_is_own_error)


class _Repeats(logging.Filter):
    """Logs a failure once while it lasts, so that its repeats do not bury the warning that has the advice."""

    def __init__(self) -> None:
        super().__init__()
        self._seen_s: dict[object, float] = {}
        """When each failure last occurred."""

    def filter(self, record: logging.LogRecord) -> bool:
        if record.exc_info or not record.name.startswith(RETRYING):
            return True
        self._seen_s = {seen: at_s for seen, at_s in self._seen_s.items() if 0 <= record.created - at_s < PAUSE_S}
        failure = _failure(record)
        is_new = failure not in self._seen_s
        self._seen_s[failure] = record.created
        return is_new


def _failure(record: logging.LogRecord) -> object:
    """Return what the repeats of a record have in common.

    kopf's text has the URL and the number of the attempt. But kopf logs it while it handles the request's exception.
    """
    error = sys.exception()
    if error is None or not record.name.startswith("kopf."):
        return record.getMessage()
    return record.pathname, record.lineno, type(error), getattr(error, "status", None)


def _shorten(record: logging.LogRecord) -> bool:
    """Log a failed Lease request without a traceback: conflicts between competing operators are normal."""
    if not record.exc_info:
        return True
    _, error, _ = record.exc_info
    if isinstance(error, ApiException):
        record.msg = f"{record.msg}: {error.status} {error.reason}"
        record.exc_info = None
    return True


def _is_own_error(record: logging.LogRecord) -> bool:
    """Keep only errors of our handlers. Any pod can send invalid requests, and aiohttp logs a traceback for each."""
    _, _, trace = record.exc_info or (None, None, None)
    modules = (frame.f_globals["__name__"] for frame, _ in traceback.walk_tb(trace))
    return any(module.startswith("vyos_operator") for module in modules)
