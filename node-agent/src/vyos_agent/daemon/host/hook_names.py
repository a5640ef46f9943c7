"""Find scripts that never run because their names are only nearly those of hooks, such as acquire.sh.

Other suffixes, as in acquire.old, are the documented way to turn a hook off.
"""

from __future__ import annotations

import os
import re
from collections.abc import Collection
from pathlib import Path

from vyos_api.states import HookEvent

_LANGUAGE_SUFFIX = re.compile(r"\.(sh|bash|py|pl|rb)$")


def misnamed(directory: Path, check_commands: Collection[str]) -> dict[str, str]:
    """Return the file that was probably meant for each missing hook, by the hook's name. May block."""
    try:
        files = set(os.listdir(directory))
    except OSError:
        return {}
    missing_hooks = set(HookEvent) - files
    candidates = sorted(files.difference(check_commands))
    by_plain_name = {_LANGUAGE_SUFFIX.sub("", file.lower()).replace("_", "-"): file for file in candidates}
    return {name: file for name, file in by_plain_name.items() if name in missing_hooks}
