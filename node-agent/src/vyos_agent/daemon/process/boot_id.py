"""Tell one boot of this machine from the next."""

from __future__ import annotations

from pathlib import Path


def read_boot_id() -> str:
    """Return the kernel's random ID of this boot; "" if /proc/sys is hidden."""
    try:
        return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    except OSError:
        return ""
