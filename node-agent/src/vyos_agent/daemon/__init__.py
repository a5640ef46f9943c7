"""The heartbeat daemon's I/O and timers. `vyos_agent.core` decides who owns a group."""

import sys

if "typing_extensions" not in sys.modules:
    # msgspec imports it if it is installed, but does not need it. Without it, each heartbeat daemon uses 5 MiB less.
    sys.modules["typing_extensions"] = None  # type: ignore[assignment]
    import msgspec  # noqa: F401

    del sys.modules["typing_extensions"]
