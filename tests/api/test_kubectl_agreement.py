"""A manifest means the same to our parser as to the real kubectl, for seeded random texts."""

from __future__ import annotations

import json
import random
import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from testbed.apiserver import bins
from vyos_api import text_file
from vyos_api.manifests import yaml_documents

pytestmark = [pytest.mark.apiserver, pytest.mark.oldest]  # for the testbed's kubectl; no server runs

TEXTS = 1_000
WORDS = ("y", "N", "no", "On", "oFF", "True", "tRUE", "null", "~", "r1", "eth0,", "1:30", "2026-01-02", "=", "::1", "é")
NUMBER_PARTS = (*"001789._-+eExXoObf", "0x", "0o", "0b", "9223372036854775807")
SYNTAX_PARTS = (
    *"ab1é  \t\n:,[]{}#\"'\\|>?%@-\r\x85\xa0\u2028",
    *("\n  ", "\n    ", "\n  - ", "- ", ": ", "k: ", " #c", "\\n", "\\x41", "|-", "|+", ">2", "&x ", "*x", "!!str "),
)
FRAMES = ("%s", "[%s]", "{k: %s}", '"%s"', "'%s'", "|\n  %s", ">\n  %s", "\n  k: %s", "\n  - %s")
STRICTER = re.compile("occurs twice|lets << replace|tag is not supported|ends with a colon")
"""The errors for texts that kubectl accepts."""


def scalar(rng: random.Random) -> str:
    number = "".join(rng.choices(NUMBER_PARTS, k=rng.randint(1, 4)))
    tag = rng.choices(("", "!!str ", "!!int ", "!!float ", "!!bool "), (16, 1, 1, 1, 1))[0]
    return tag + rng.choice((number, number, rng.choice(WORDS)))


def syntax(rng: random.Random) -> str:
    return rng.choice(FRAMES) % "".join(rng.choices(SYNTAX_PARTS, k=rng.randint(1, 6)))


def anchors(rng: random.Random) -> str:
    """Return a list of objects with anchors, aliases and merge keys."""

    def mapping(depth: int) -> str:
        fields = [f"{key}: {rng.choice(('1', '2', '*p', '&q 3'))}" for key in rng.sample(("a", "b", "y", "010"), 2)]
        if depth and rng.random() < 0.7:
            source = rng.choice(("*p", "*q", "[*p, *q]", "[*q, *p]", mapping(depth - 1)))
            fields.insert(rng.choice((0, 0, 1, 2)), f"<<: {source}")
        return rng.choice(("", "", "&p ", "&q ")) + f"{{{', '.join(fields)}}}"

    return f"[&p {{a: 4, c: 5}}, &q {{b: 6, c: 7}}, {mapping(2)}, {mapping(1)}]"


def saved(rng: random.Random, text: str) -> bytes:
    """Return the text as one of several editors would save it."""
    text = f"# Büro\n{text}" + rng.choice(("\n", "\n", ""))
    text = text.replace("\n", rng.choice(("\n", "\r\n")))
    encodings = ["utf-8", "utf-8-sig", "utf-16"] + ["latin-1"] * text.replace("ü", "").isascii()
    return text.encode(rng.choice(encodings))


def read_by_kubectl(directory: Path) -> dict[str, Any]:
    """Return the objects in the files that kubectl accepts, by name."""
    command = [bins() / "kubectl", "label", "--local", f"--filename={directory}", "a=b", "--output=json"]
    done = subprocess.run(command, capture_output=True, env={"KUBECONFIG": "/dev/null"}, check=False)
    objects = [json.loads(text) for text in re.findall(rb"^\{$.*?^\}$", done.stdout, re.MULTILINE | re.DOTALL)]
    for thing in objects:
        del thing["metadata"]["labels"]
    return {thing["metadata"]["name"]: thing for thing in objects}


def canonical(value: object) -> str:
    """Return JSON in which true differs from 1. Large integers are rounded, as kubectl rounds some."""
    rounded = json.loads(json.dumps(value), parse_int=lambda text: int(text) if len(text) < 16 else float(text))
    return json.dumps(rounded, sort_keys=True)


@pytest.mark.parametrize("generate", [scalar, syntax, anchors])
def test_text_means_the_same_as_to_kubectl(generate: Callable[[random.Random], str], tmp_path: Path) -> None:
    rng = random.Random(1)
    values = {f"t{number}": generate(rng) for number in range(TEXTS)}
    for name, value in values.items():
        text = f"apiVersion: v1\nkind: Thing\nmetadata: {{name: {name}}}\nvalue: {value}"
        (tmp_path / f"{name}.yaml").write_bytes(saved(rng, text))
    expected = read_by_kubectl(tmp_path)

    agreed = 0
    for name, value in values.items():
        try:
            (document,) = yaml_documents.read(text_file.read(tmp_path / f"{name}.yaml"))
        except yaml_documents.DocumentsError as error:
            # pytest.raises does not fit, because most texts raise nothing.
            assert name not in expected or STRICTER.search(error.problem), (value, error.problem)  # noqa: PT017
        else:
            assert canonical(document.value) == canonical(expected.get(name)), value
            agreed += 1
    assert agreed > TEXTS / 4
