"""Requirements for every command: complete help, completion, and no colours in a pipe."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
import typer
from typer.testing import CliRunner, Result

from vyos_cluster import command_table, completion
from vyos_cluster.__main__ import app

ROOT = Path(__file__).resolve().parents[2]
PROGRAM = Path(sys.executable).with_name("vyos-cluster")
FORCED = ("FORCE_COLOR", "PY_COLORS", "GITHUB_ACTIONS", "CLICOLOR_FORCE")
"""Variables that request colours even in pipes."""


def run(*words: str, **extra: str) -> subprocess.CompletedProcess[str]:
    """Run the program as a shell does, with its output in pipes."""
    env = {name: value for name, value in os.environ.items() if name not in FORCED} | {
        "TERM": "xterm-256color",
        "COLUMNS": "160",
        **extra,
    }
    return subprocess.run([PROGRAM, *words], env=env, cwd=ROOT, capture_output=True, text=True, timeout=60, check=False)


def invoke(*words: str, **extra: str) -> Result:
    """Run the program within this process, which takes a tenth of the time."""
    return CliRunner().invoke(app, words, env={"COLUMNS": "160", **extra}, prog_name=PROGRAM.name)


def commands(command: click.Command, at: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], click.Command]]:
    yield at, command
    for name, below in getattr(command, "commands", {}).items():
        yield from commands(below, (*at, name))


ALL = [((), typer.main.get_command(app))]
ALL += (pair for name in command_table.ENTRIES for pair in commands(command_table.load(name), (name,)))


def plain(text: str) -> str:
    """Return only the words, without the colours, frames and line breaks that depend on the terminal."""
    return " ".join(re.sub(r"\x1b\[[\d;]*m|[│╭╮╰╯─`]", " ", text).split())


@pytest.mark.parametrize(("at", "command"), ALL, ids=[" ".join(at) or "vyos-cluster" for at, _ in ALL])
def test_every_command_and_option_has_a_help_text(at: tuple[str, ...], command: click.Command) -> None:
    """Every command and option has a help text, and all of it is shown, also text in [brackets]."""
    done = invoke(*at, "-h")
    assert (done.exit_code, done.stderr) == (0, "")
    assert command.help
    shown = plain(done.stdout)
    assert "<bool>" not in shown, "a flag takes no value"
    first, *_ = command.help.split("\n\n")
    assert plain(first) in shown
    for parameter in command.params:
        help_text = getattr(parameter, "help", None)
        assert help_text, f"{parameter.name} has no help text"
        missing = [word for word in plain(help_text).split() if word not in shown]
        assert missing == [], parameter.name


@pytest.mark.parametrize(
    "at", [at for at, command in ALL if not hasattr(command, "commands") and at[0] != "lab"], ids=" ".join
)
def test_exit_codes_are_documented(at: tuple[str, ...]) -> None:
    """The help of every command or of its group lists the exit codes. Those of `lab` are in the program's own help."""
    help_text = [command.help or "" for name, command in ALL if name and name == at[: len(name)]]
    assert any("Exit codes: 0" in plain(text) for text in help_text)


@pytest.mark.parametrize("words", [("lint", "examples/vyos-manual.yaml"), ("missing",)], ids=" ".join)
def test_no_colour_in_pipes(words: tuple[str, ...]) -> None:
    done = run(*words)
    assert done.returncode in (0, 1, 2)
    assert done.stdout + done.stderr
    assert "\x1b" not in done.stdout + done.stderr


@pytest.mark.parametrize(
    "words",
    [
        ("lint", "--unknown"),
        ("convert", "missing"),
        ("convert", "--to", "vyos", str(ROOT / "examples/vyos-manual.yaml")),
        ("watch", "--once", "--socket", "missing"),
        ("show", "status", "--socket", "missing"),
        ("history", "--socket", "missing"),
        ("restart", "--socket", "missing"),
        ("lab", "up", "missing"),
        ("lab", "up", "--unknown"),
    ],
    ids=lambda words: " ".join(words[:3]),
)
def test_errors_cause_no_traceback(words: tuple[str, ...]) -> None:
    done = invoke(*words)
    assert done.exit_code in (0, 1, 2)
    assert done.stdout + done.stderr
    assert isinstance(done.exception, SystemExit | None)


def test_full_disk_causes_no_traceback(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    with open("/dev/full", "w") as full:
        done = subprocess.run([PROGRAM, "--version"], stdout=full, stderr=subprocess.PIPE, text=True, check=False)
    assert (done.returncode, done.stderr) == (1, "vyos-cluster: No space left on device\n")


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_script_is_available(shell: str) -> None:
    done = invoke(_VYOS_CLUSTER_COMPLETE=f"source_{shell}")
    assert done.exit_code == 0
    assert f"complete_{shell}" in done.stdout
    if shell == "bash":
        assert subprocess.run(["bash", "-n"], input=done.stdout, text=True, check=False).returncode == 0


@pytest.mark.parametrize(
    ("line", "offered"),
    [
        ("vyos-cluster li", {"lint"}),
        ("vyos-cluster hi", {"history"}),
        ("vyos-cluster history -o ", {"json", "text", "yaml"}),
        ("vyos-cluster lab ", {"cut", "down", "kill", "mend", "start", "up"}),
        ("vyos-cluster convert --to ", {"commands", "kubernetes", "vyos"}),
        ("vyos-cluster lint -o ", {"json", "text", "yaml"}),
        ("vyos-cluster lint --allow single", {"single-monitor"}),
        ("vyos-cluster lint --st", {"--strict"}),
    ],
)
def test_shell_completion(line: str, offered: set[str]) -> None:
    done = invoke(_VYOS_CLUSTER_COMPLETE="complete_bash", COMP_WORDS=line, COMP_CWORD=str(len(line.split(" ")) - 1))
    assert set(done.stdout.split()) == offered


@pytest.mark.parametrize(
    ("words", "offered", "directive"),
    [
        (("hi",), {"history"}, ":4"),
        (("show", ""), {"cluster", "status"}, ":4"),
        (("force", "a"), {"active"}, ":4"),
        (("show", "status", "-o", "j"), {"json"}, ":4"),
        (("lint", ""), set(), ":0"),
        (("missing", ""), None, None),
        ((), None, ":4"),
        (("--he",), {"--help"}, ":4"),
    ],
)
def test_kubectl_completion(
    words: tuple[str, ...], offered: set[str] | None, directive: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(os, "environ", dict(os.environ))  # `offer` changes it
    *lines, last = completion.offer(words).splitlines()
    assert offered in (None, set(lines))
    assert re.fullmatch(r":[04]", last)
    assert directive in (None, last)


@pytest.mark.parametrize("words", ["--help", "status", "explain", "history", "force standby"])
def test_query_of_a_daemon_imports_neither_the_models_nor_other_commands(words: str, tmp_path: Path) -> None:
    done = run(*words.split(), VYOS_CLUSTER_SOCKET=str(tmp_path / "socket"), PYTHONPROFILEIMPORTTIME="1")
    imported = {line.rpartition("|")[2].strip() for line in done.stderr.splitlines()}
    assert "typer" in imported
    assert imported.isdisjoint({"vyos_api.models.status", "yaml", "vyos_cluster.output.reading"})
