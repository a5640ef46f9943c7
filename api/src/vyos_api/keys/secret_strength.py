"""Find pre-shared secrets that an attacker can guess. One recorded heartbeat is enough to test guesses offline."""

from __future__ import annotations

MIN_BYTES = 16
"""The length of a 128-bit key. In base64, it still has 96 random bits."""
PLACEHOLDER = b"openssl rand"
"""Matches a well-known example secret, and the guides' command if it was pasted without being run by a shell."""


def warning(secret: bytes) -> str | None:
    """Return why a secret is weak and the fix, without quoting the secret; None if it is not known to be weak."""
    if len(secret) >= MIN_BYTES and PLACEHOLDER not in secret:
        return None
    return (
        f"the pre-shared secret is a published example or has fewer than {MIN_BYTES} bytes, so a host on the LAN can "
        "guess it and claim the groups; use the output of `openssl rand -base64 24`"
    )
