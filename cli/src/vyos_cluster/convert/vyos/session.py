"""What a terminal session or a script says about its settings: whose they are, and whether some may be missing.

`tokenizer` and `script` parse the text, and report to a `Session` what they find, in the order of the text. A session
answers four questions:

* Which routers does the text name? Each name in a prompt, and each `system host-name`, is one router (`hosts`).
* Do the prompts prove that all settings are from one router (`is_named`)?
* Does a second value of an option replace the first (`replaces`)?
* Has the router run a file whose effect the text does not show, or may it have skipped settings (`notes`)?
"""

from __future__ import annotations

import collections

from vyos_cluster.convert.vyos.terminal import SHOW_ALL, Part
from vyos_cluster.convert.vyos.words import WORDS_MOST, ConfigPath, Word, texts
from vyos_cluster.output.diagnostics import Note, Place, Rank

_FACTORY_NAMES = ("vyos", "vyatta", "ubnt")
"""The host names of new routers. Both routers of a pair may still have one of them."""


class Session:
    """The course of one text."""

    def __init__(self) -> None:
        self._part = Part("", Place())
        self._typed_lines: set[int] = set()
        self._whole_outputs = 0

        self._prompt_hosts: dict[str, Word] = {}
        """The names in the prompts that come with a setting."""
        self._configured_hosts: dict[str, Word] = {}
        self._new_names: dict[str, Word] = {}
        """The name that was typed at a prompt, by the name that this prompt shows until the next login."""
        self._has_anonymous_setting = False

        self._beginnings: collections.Counter[str] = collections.Counter()
        """How many scripts, and how many configuration sessions, have begun."""
        self._is_configuring = False
        self._has_setting_outside = False

        self._has_run_file = False
        self._unread_files: list[Place] = []
        self._last_exit: Place | None = None
        self._exits_between_settings: list[Place] = []
        self._settings: set[tuple[str, ...]] = set()
        self._part_settings: set[tuple[str, ...]] = set()

    @property
    def hosts(self) -> tuple[Word, ...]:
        """The different names in the prompts, or those in `system host-name` if they are more."""
        return tuple(max(self._renamed(self._prompt_hosts), self._renamed(self._configured_hosts), key=len).values())

    @property
    def is_named(self) -> bool:
        """Whether each setting was typed or shown at the prompt of one router that has a name of its own."""
        names = self._renamed(self._prompt_hosts | self._configured_hosts)
        return len(names) == 1 and not self._has_anonymous_setting

    @property
    def has_changes(self) -> bool:
        """Whether a change was typed, or a file was run."""
        return bool(self._typed_lines) or self._has_run_file

    @property
    def repeats_itself(self) -> bool:
        """Whether the whole configuration is shown several times, although nothing was changed."""
        return self._whole_outputs > 1 and not self.has_changes

    @property
    def notes(self) -> list[Note]:
        """A note for each file that may have changed a setting, and for each `exit` that may have skipped one."""
        unread = f"a file that is run, as by `source`, is not read; if this one changes a setting, {SHOW_ALL}"
        skipped = f"the script may end here, but the later settings are converted; if the router lacks them, {SHOW_ALL}"
        notes = [Note(at, unread, rank=Rank.OTHER_OWNER) for at in self._unread_files]
        return notes + [Note(at, skipped, rank=Rank.OTHER_OWNER) for at in self._exits_between_settings]

    def replaces(self, value: Word) -> bool:
        """Return whether a value replaces an earlier one. Otherwise, it may be another router's.

        It does if it was typed, or if all settings are in one script or one `configure`.
        """
        beginnings = self._beginnings["script"] or self._beginnings["session"]
        return value.at.line in self._typed_lines or (beginnings == 1 and not self._has_setting_outside)

    def begin_part(self, part: Part) -> None:
        """Take account of a part, before its content."""
        self._part = part
        self._part_settings = set()
        if part.runs_file:
            self.add_file(part.start)
        if part.is_typed:
            self._typed_lines.add(part.start.line)

    def end_part(self) -> None:
        """Forget the files whose effect the part has shown.

        If the part lacks an earlier setting, a file may have deleted it. That setting is converted, so the notes stay.
        """
        if not (self._part.is_whole and self._part_settings):
            return
        self._whole_outputs += 1
        if self._unread_files and self._shows_all_settings():
            self._unread_files.clear()

    def add_file(self, at: Place) -> None:
        """Take account of a command that runs a file."""
        self._has_run_file = True
        self._unread_files.append(at)

    def add_conditional_exit(self, at: Place) -> None:
        """Take account of an `exit` that depends on a condition. Before the first setting, it skips all or none."""
        if self._settings:
            self._last_exit = at

    def add_command(self, line: ConfigPath) -> None:
        """Take account of a command that is not in a condition or a loop."""
        command = line[0].text.removesuffix(";")
        if command in ("source", ".") and line[-1].text.endswith("script-template"):
            self._beginnings["script"] += 1
            self._is_configuring = True
        elif command in ("configure", "begin"):
            self._beginnings["session"] += 1
            self._is_configuring = True
        elif command in ("exit", "end"):
            self._is_configuring = False

    def add_host_name(self, name: Word) -> None:
        """Take account of the setting `system host-name`. The name that a router begins with does not count."""
        if self._part.is_typed and self._part.host:
            self._new_names.setdefault(self._part.host.text, name)
        if self._configured_hosts or name.text not in _FACTORY_NAMES:
            self._configured_hosts.setdefault(name.text, name)

    def add_setting(self, path: ConfigPath) -> None:
        """Take account of a setting that is converted."""
        setting = texts(path)
        self._settings.add(setting)
        self._part_settings.add(setting)
        if self._last_exit:
            self._exits_between_settings.append(self._last_exit)
            self._last_exit = None
        if not self._is_configuring:
            self._has_setting_outside = True

        host = self._part.host
        if host:
            self._prompt_hosts.setdefault(host.text, host)
        if host is None or host.text in _FACTORY_NAMES or not (self._part.is_typed or self._part.is_show):
            self._has_anonymous_setting = True

    def _shows_all_settings(self) -> bool:
        """Return whether the part has each setting so far. Only the syntax with braces has a line for each block."""
        shown = {
            setting[:end] for setting in self._part_settings for end in range(1, min(len(setting), WORDS_MOST) + 1)
        }
        return self._settings <= shown

    def _renamed(self, hosts: dict[str, Word]) -> dict[str, Word]:
        """Replace the old name of a router by its new one."""
        renamed: dict[str, Word] = {}
        for host in hosts.values():
            name = self._new_names.get(host.text, host).text
            renamed.setdefault(name, Word(name, host.at))
        return renamed
