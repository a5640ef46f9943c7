"""Let kopf survive a watch or a list that the API server ends with an error.

kopf lists again after the code 410, and exits after any other. When etcd loses its leader, a watch of Events ends with
the code 500. So each error event of a watch is presented to kopf with the code 410.

A list in pages ends with the HTTP status 410 if its token has expired, as after an outage of some minutes. kopf exits
after that status, but lists again after a broken response. So the status is presented to kopf as a broken response.
"""

from __future__ import annotations

import logging
import re
from collections.abc import AsyncIterator
from http import HTTPStatus
from typing import Any, cast

import aiohttp
from aiohttp.connector import Connection

logger = logging.getLogger(__name__)

_ERROR = re.compile(rb'\s*\{\s*"type"\s*:\s*"ERROR"')
"""How the API server begins the line of an error event."""
_GONE = b'{"type":"ERROR","object":{"code":410}}'


class WatchResponse(aiohttp.ClientResponse):
    """The `response_class` of kopf's session."""

    async def start(self, connection: Connection) -> aiohttp.ClientResponse:
        """Read the headers, and prepare the body."""
        await super().start(connection)
        if "continue" in self.url.query and self.status == HTTPStatus.GONE:
            logger.info("listing %s again, because the token for its next page has expired", self.url.path)
            raise aiohttp.ClientPayloadError("the token of the list has expired")
        if "watch" in self.url.query:
            self.content = cast(aiohttp.StreamReader, _Events(self.content))
        return self


class _Events:
    """The body of a watch, which has one event on each line."""

    def __init__(self, content: aiohttp.StreamReader) -> None:
        self._content = content

    def __getattr__(self, name: str) -> Any:
        return getattr(self._content, name)

    async def iter_chunked(self, size: int) -> AsyncIterator[bytes]:
        """Yield the lines, of any length."""
        unfinished = b""
        async for chunk in self._content.iter_chunked(size):
            *lines, unfinished = (unfinished + chunk).split(b"\n")
            for line in lines:
                is_error = _ERROR.match(line)
                if is_error:
                    logger.debug("a watch has ended: %r", line)
                yield (_GONE if is_error else line) + b"\n"
        yield unfinished
