"""Files in the encodings in which editors and shells save them."""

from __future__ import annotations

import codecs
import io
from pathlib import Path

import pytest

from vyos_api import text_file
from vyos_api.text_file import UnreadableFile

TEXT = "# Büro\r\nname: r1\n"


@pytest.mark.parametrize(
    "data",
    [
        TEXT.encode(),
        TEXT.encode("utf-8-sig"),
        codecs.BOM_UTF16_LE + TEXT.encode("utf-16-le"),
        codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"),
    ],
)
def test_every_encoding_gives_the_same_text(data: bytes, tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(data)
    assert text_file.read(tmp_path / "file") == text_file.read(io.BytesIO(data)) == TEXT


def test_byte_that_is_not_text_is_marked_and_not_guessed() -> None:
    text = text_file.read(io.BytesIO("ü \ufffd B".encode() + b"\xfcro"))
    assert text_file.NOT_TEXT.sub("?", text) == "ü \ufffd B?ro"


def test_utf16_that_is_cut_off_is_rejected() -> None:
    with pytest.raises(UnreadableFile, match="UTF-16"):
        text_file.read(io.BytesIO(TEXT.encode("utf-16")[:-1]))


def test_size_is_limited() -> None:
    largest = b"#" * text_file.MIB_MOST * 2**20
    assert len(text_file.read(io.BytesIO(largest))) == len(largest)
    for file in (io.BytesIO(largest + b"#"), "/dev/zero"):
        with pytest.raises(UnreadableFile, match="larger than 4 MiB"):
            text_file.read(file)
