"""Log configuration: one line for each record, as text or as JSON. It applies to kopf's log, too."""

from __future__ import annotations

import logging
import sys
from typing import TextIO

from kubernetes.aio.client import ApiException
from kubernetes.aio.leaderelection.resourcelock import leaselock

from vyos_api.runtime.log_format import JsonFormatter, TextFormatter

TEXT_FORMAT = "%(asctime)s %(levelname)s %(name)s: %(message)s"


def configure(log_format: str, stream: TextIO | None = None) -> None:
    """Log to `stream` (default: stderr) at level INFO. At DEBUG, kopf would log whole objects, including secrets."""
    handler = logging.StreamHandler(stream or sys.stderr)
    handler.setFormatter(JsonFormatter() if log_format == "json" else TextFormatter(TEXT_FORMAT))
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(logging.INFO)
    logging.getLogger("kopf.objects").setLevel(logging.WARNING)  # it logs every event of every watch
    logging.getLogger(leaselock.__name__).addFilter(_shorten)


def _shorten(record: logging.LogRecord) -> bool:
    """Log a failed Lease request without a traceback: conflicts between competing operators are normal."""
    if not record.exc_info:
        return True
    _, error, _ = record.exc_info
    if isinstance(error, ApiException):
        record.msg = f"{record.msg}: {error.status} {error.reason}"
        record.exc_info = None
    return True
