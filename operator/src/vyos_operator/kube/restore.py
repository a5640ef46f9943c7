"""What the operator does when etcd was restored from a backup: it starts again.

Its cache ignores objects that are older than those it knows, and its watches wait for versions that do not exist yet.
"""

from __future__ import annotations

import logging
import os
import sys
from typing import NoReturn

logger = logging.getLogger(__name__)


def start_again(what: str) -> NoReturn:
    """Replace this process, because `what` has become older. The kubelet would delay a restart of the container."""
    logger.warning("%s is older than it was, so etcd was restored from a backup: starting again", what)
    logging.shutdown()
    os.execv(sys.executable, sys.orig_argv)
