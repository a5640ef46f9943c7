"""The parts of a text that was copied from a terminal of VyOS: what was typed, and what was printed.

Only some parts say something about the configuration. These are the commands that change it, and the output that
shows it. The login banner, `commit`, `save`, `show vrrp` and their output are dropped. A text without a prompt is a
single part.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator

from vyos_cluster.convert.vyos.words import QUOTED_LINES, WRAPPER, ConfigPath, Word, texts
from vyos_cluster.output.diagnostics import InvalidInput, Place

PROMPT = r"[\w.-]{1,64}@(?P<host>[\w.-]{1,253})(?P<directory>[:(][^\s$#]{0,256})?(?P<mode>[$#])[ \t]*"
"""The prompt of VyOS. In configuration mode, it ends with # and has no directory, unlike `root@r1:~#`."""
_FREE_TEXT = rf"[\w-]+ {QUOTED_LINES}[ \t\r]*$|/\*(?>(?:[^*]+|\*+(?![*/])){{0,100}})\**\*/"
"""A quoted value or a comment in config.boot. It can span lines, and a banner may have one that looks like a prompt.

The repetition is bounded, because each round takes memory."""
_PROMPT_OR_FREE_TEXT = re.compile(
    rf"^[^\S\n]*(?:(?:\[edit\] *)?(?:{PROMPT})+(?P<typed>[^\n]*)|{_FREE_TEXT})", re.MULTILINE
)
_PREFIX = r"^[^\S\n]{0,80}(?P<prefix>\S[^\n]{0,80}?)[^\S\n]?(?<![\w-])"
_CHANGING = ("set", "delete", "edit", "rename", "copy", "load", "merge", "discard", "rollback", "rollback-soft")
CHANGING_COMMAND = "|".join(command[:end] for command in _CHANGING for end in range(2, len(command) + 1))
"""The commands that change the configuration, with the abbreviations that a terminal accepts, such as `del`."""
_CHANGES = re.compile(rf"(?:^|[;&])[ \t]*(?:{WRAPPER})?(?:{CHANGING_COMMAND}|exit discard)(?!\S)", re.IGNORECASE)
_SUDO = r"(?:sudo[ \t]+(?:-\w+[ \t]+){0,4})?"
_RUNS_FILE = re.compile(
    rf"(?:^|[;&|`]|\$\()[ \t]*(?:(?:then|else|do|\{{)[ \t]+|\([ \t]*)?{_SUDO}"
    r"(?:(?:source|\.|(?:(?:/usr)?/bin/)?v?bash)[ \t]+(?!\S*script-template)\S"
    r"|(?:sh[ \t]+)?(?:(?:\.\.?|~|/config|/home|/tmp)/|[\w/.-]{1,256}\.sh\b))"
    rf"|\|[ \t]*{_SUDO}(?:(?:/usr)?/bin/)?(?:v?ba)?sh(?![\w-])"
)
"""A command that runs a script of the user, or a pipe into a shell. `sh` alone also abbreviates `show`."""
_NAMES_GROUP = re.compile(r"(?!sh|run|com|#)[^|]* (?:vrrp \S{0,5}group|cluster group) ")
"""A command about a group that does not only show it. It may be a `set` that the terminal has garbled or cut off."""
_SHOW = re.compile(r"sh(?:ow?)?\b(?! +configuration\b)(?P<path>[^|]*)(?:\| *(?:commands|no-more|strip-private) *)*")
"""`show` of the configuration mode, which prints only what is below its path."""
_ANY_SHOW = re.compile(r"(?:run +)?sh(?:ow?)?\b")
_UNFILTERED = r"(?: *\| *(?:commands|no-more|strip-private))*"
_SHOW_RUNNING = re.compile(rf"(?:run +)?sh(?:ow?)? +conf[a-z]*(?: +comm[a-z]*)?{_UNFILTERED}")
"""A command that prints the whole configuration, without the changes that are not committed."""
_SHOW_CANDIDATE = re.compile(rf"sh(?:ow?)?{_UNFILTERED}")
"""A command of the configuration mode that prints the whole configuration, with those changes."""
_COMPARE = re.compile(r"(?:^|\| *)compare\b")
_CONFIGURATION = re.compile(
    rf"^[^\w\n]{{0,80}}(?:{WRAPPER})?(?:{CHANGING_COMMAND})[ \t]+\S|[{{}}][ \t\r]*$|\[edit \w"
    r"|\b(?i:set) (?:high-availability|cluster|interfaces|service) ",
    re.MULTILINE,
)
"""A sign that output shows the configuration, or that commands were pasted into it."""
_NOTHING_SHOWN = re.compile(
    r"\s*(?:Configuration (?:under specified path is empty|path: )|Specified configuration path is not)"
)
_REJECTED = re.compile(r"^ *(?:Set failed|Delete failed|Invalid command|Possible completions)", re.MULTILINE)
_MARK = re.compile(r"[+>-](?=[a-z}]|$)")
"""What `show` prints before a line that is added, changed or deleted, but not committed."""
_PAGER = re.compile(r"(?::|--More--|.*[\x08\x1b](?:\[[0-9;?]*[A-Za-z])?)")
SHOW_ALL = "convert the output of `show configuration commands`"
"""The fix for a text that does not show what the router has."""


@dataclasses.dataclass(frozen=True, slots=True)
class Part:
    """A command after a prompt, or the text between two prompts."""

    text: str
    start: Place
    host: Word | None = None
    """The host name in the prompt."""
    is_typed: bool = False
    is_commands: bool = False
    """Whether the text can only be commands. It may then be the rest of a typed line that a terminal has wrapped."""
    below: tuple[Word, ...] = ()
    """The path after `show`, which the output does not repeat."""
    runs_file: bool = False
    """Whether a command was typed here that runs a file. The part then has no text."""
    is_show: bool = False
    """Whether `show` has printed this. What another command prints, such as `cat`, may be from another router."""
    is_whole: bool = False
    """Whether this is the whole configuration, with the effect of each file that was run before."""


def runs_file(command: str) -> bool:
    """Return whether a command runs a file, which may change the configuration."""
    return _RUNS_FILE.search(command) is not None


def without_margin(line: ConfigPath) -> tuple[ConfigPath, str]:
    """Remove what a terminal has printed before the words of a line. The second result says what that was, or is ""."""
    first = line[0]
    if first.quoted:
        return line, ""
    if margin := _MARK.match(first.text):
        problem = f"{margin[0]!r} marks a change that is not committed; commit or discard it, and {SHOW_ALL}"
    elif margin := _PAGER.match(first.text):
        problem = f"a pager's prompt or a control code is here, so lines may be missing; {SHOW_ALL} with `| no-more`"
    else:
        return line, ""
    rest = first.text[margin.end() :]
    return ((Word(rest, first.at), *line[1:]) if rest else line[1:]), problem


def whole_path(path: ConfigPath, below: ConfigPath) -> ConfigPath:
    """Return the whole path of a line that `show BELOW` has printed. The line may repeat the end of BELOW."""
    shown = texts(below)
    return (below[: shown.index(path[0].text)] if path[0].text in shown else below) + path


def hidden_setting(text: str, file: str, setting: str) -> tuple[Place, str] | None:
    """Return an error for the first line that has the pattern `setting` behind other text, such as an unknown prompt.

    That explains why a file seems to have no settings.
    """
    match = re.search(f"{_PREFIX}(?:{setting})", text, re.MULTILINE)
    if match is None:
        return None
    at = Place(text.count("\n", 0, match.start()) + 1, file=file)
    what = f"this line begins with {match['prefix'].rstrip()!r}, so it is read as a comment, or not at all"
    return at, f"{what}; if that is a prompt, remove it from each line"


def parts(text: str, file: str) -> Iterator[Part]:
    """Yield the parts that show or change the configuration. Raises InvalidInput."""
    prompts = (match for match in _PROMPT_OR_FREE_TEXT.finditer(text) if match["host"])
    first = next(prompts, None)
    before = text[: first.start()] if first else text
    if first is None or _CONFIGURATION.search(before):
        yield Part(before, Place(file=file))
    if first is None:
        return

    line = 1 + before.count("\n")
    has_changes = False
    has_uncommitted_file = False
    failed_commit = None
    prompt: re.Match[str] | None = first
    while prompt:
        following = next(prompts, None)
        typed = prompt["typed"].rstrip()
        output = text[prompt.end() : following.start() if following else None]
        at = Place(line, prompt.start("typed") - prompt.start() + 1, file=file)
        host = Word(prompt["host"], Place(line, file=file))
        line += output.count("\n")

        is_rejected = typed.endswith("^C") or (_REJECTED.search(output) and not re.search("[;&]", typed))
        is_configuring = prompt["mode"] == "#" and not (prompt["directory"] or "").startswith(":")
        is_change = (_CHANGES.search(typed) or (is_configuring and _NAMES_GROUP.match(typed))) and not is_rejected
        commits = re.search(r"\bcommit\b", typed)
        if is_change:
            has_changes = True
            yield Part(typed, at, host, is_typed=True, is_commands=True)
        elif runs_file(typed):
            has_uncommitted_file = has_uncommitted_file or is_configuring
            yield Part("", at, host, is_commands=True, runs_file=True)
        if commits:
            has_uncommitted_file = False
            failed_commit = at if "Commit failed" in output else None

        show = _SHOW.fullmatch(typed) if is_configuring else None
        repeats_changes = has_changes and _COMPARE.search(typed)
        if is_change and not commits:
            yield Part(output, at, host, is_commands=True)
        elif (show or _CONFIGURATION.search(output)) and not repeats_changes and not _NOTHING_SHOWN.match(output):
            shown_path = show["path"] if show else ""
            below = tuple(Word(name.strip("'\""), at) for name in shown_path.split())
            is_whole = _SHOW_CANDIDATE.fullmatch(typed) or (_SHOW_RUNNING.fullmatch(typed) and not has_uncommitted_file)
            yield Part(output, at, host, below=below, is_show=bool(_ANY_SHOW.match(typed)), is_whole=bool(is_whole))
        prompt = following
    if failed_commit:
        what = "this commit has failed, so the router has another configuration"
        raise InvalidInput((failed_commit, f"{what}; {SHOW_ALL}"))
