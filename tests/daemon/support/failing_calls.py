"""Let calls to the real kernel fail, as they do when it lacks memory."""

from __future__ import annotations

import errno
import os
from typing import Any

import pytest


class FailingCalls:
    """Makes the next `count` calls raise ENOBUFS. With `after`, each takes effect, and only loses its reply."""

    def __init__(
        self, monkeypatch: pytest.MonkeyPatch, owner: object, name: str, count: int = 1, *, after: bool = False
    ) -> None:
        self.left = count
        self.failed = 0
        real = getattr(owner, name)

        def call(*arguments: Any, **options: Any) -> Any:
            if not self.left:
                return real(*arguments, **options)
            if after:
                real(*arguments, **options)
            self.left -= 1
            self.failed += 1
            raise OSError(errno.ENOBUFS, os.strerror(errno.ENOBUFS))

        monkeypatch.setattr(owner, name, call)
