"""Restarts the operator after etcd was restored from a backup.

Otherwise, the cache would ignore the restored, older objects, and the watches would wait for future resourceVersions.
"""

from __future__ import annotations

import logging
import os
import sys
from typing import NoReturn

logger = logging.getLogger(__name__)


def restart(what: str) -> NoReturn:
    """Re-execute this process because the resourceVersion of `what` has decreased. Exiting would take longer."""
    logger.warning("the resourceVersion of %s has decreased, so etcd was restored from a backup: restarting", what)
    logging.shutdown()
    os.execv(sys.executable, sys.orig_argv)
