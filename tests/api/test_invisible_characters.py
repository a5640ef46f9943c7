"""Secrets that look like another one."""

from __future__ import annotations

import pytest

from vyos_api.keys import invisible_characters


@pytest.mark.parametrize(
    ("secret", "description"),
    [
        (b"S3cr\n", "ends with a line break"),
        (b"S3cr\r", "ends with a line break"),
        (b"S3cr\xe9\n", "ends with a line break"),
        (b"\tS3cr ", "begins with a tab and ends with a space"),
        ("S3cr\r\n".encode("utf-8-sig"), "begins with a byte order mark and ends with a line break"),
        ("S3cr".encode("utf-16"), "begins with a byte order mark"),
        ("S3cr\xa0".encode(), "ends with invisible white space (U+00A0)"),
        ("\u200bS3cr".encode(), "begins with invisible white space (U+200B)"),
    ],
)
def test_invisible_end_is_named_without_the_secret(secret: bytes, description: str) -> None:
    assert invisible_characters.describe(secret) == description
    assert "S3cr" not in str(invisible_characters.warning(secret))


@pytest.mark.parametrize("secret", [b"S3cr#t", b"two words\nand a line", "ßü".encode(), b"\x9c\x01\xfe\n", b""])
def test_visible_or_binary_secret_gets_no_warning(secret: bytes) -> None:
    assert invisible_characters.warning(secret) is None
