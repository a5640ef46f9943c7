"""What a terminal session or a script says about its settings: whose they are, and whether some may be missing.

`tokenizer` and `script` parse the text, and report to a `Session` what they find, in the order of the text.
"""

from __future__ import annotations

import collections

from vyos_cluster.convert.vyos.terminal import SHOW_ALL, Part
from vyos_cluster.convert.vyos.words import ConfigPath, Word
from vyos_cluster.output.diagnostics import Note, Place, Rank


class Session:
    """The course of one text."""

    def __init__(self) -> None:
        self.typed_lines: set[int] = set()
        """The numbers of the lines that were typed after a prompt."""
        self._part = Part("", Place())
        self._part_has_settings = False

        self._prompt_hosts: dict[str, Word] = {}
        self._configured_hosts: dict[str, Word] = {}
        self._new_names: dict[str, Word] = {}
        """The router's new name by the old one, which its prompt shows until the next login."""
        self._host_names = 0
        self._sections: set[int] = set()
        """For each setting, the number of host names that are set before it."""

        self._beginnings: collections.Counter[str] = collections.Counter()
        """How many scripts, and how many configuration sessions, have begun."""
        self._is_configuring = False
        self._has_setting_outside = False

        self._unread_files: list[Place] = []
        """The commands that run a file, since the router last showed its configuration."""
        self._files_before_part = 0

    @property
    def hosts(self) -> tuple[Word, ...]:
        """The router's name, wherever the text gives another one than before. Several mean several routers."""
        # If no host name stands between two settings, these are of one router, which was only renamed.
        configured_hosts = self._configured_hosts if len(self._sections) > 1 else {}
        return tuple(max(self._prompt_hosts, configured_hosts, key=len).values())

    @property
    def is_script(self) -> bool:
        """Whether all settings are in one script or one `configure`, so that one router has run them in their order."""
        count = self._beginnings["script"] or self._beginnings["session"]
        return count == 1 and not self._has_setting_outside

    @property
    def notes(self) -> list[Note]:
        """A note for each file that may have changed a setting."""
        text = f"a file that is run, as by `source`, is not read; if this one changes a setting, {SHOW_ALL}"
        return [Note(at, text, rank=Rank.OTHER_OWNER) for at in self._unread_files]

    def begin_part(self, part: Part) -> None:
        """Take account of a part, before its content."""
        self._part = part
        self._part_has_settings = False
        if part.runs_file:
            self.add_file(part.start)
        if part.is_typed:
            self.typed_lines.add(part.start.line)
        self._files_before_part = len(self._unread_files)

    def end_part(self) -> None:
        """Forget the files whose effect the part has shown."""
        is_whole_output = not self._part.is_commands and not self._part.below
        if is_whole_output and self._part_has_settings:
            del self._unread_files[: self._files_before_part]

    def add_file(self, at: Place) -> None:
        """Take account of a command that runs a file."""
        self._unread_files.append(at)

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
        """Take account of the setting `system host-name`."""
        if self._part.is_typed and self._part.host and not self._new_names:
            self._new_names[self._part.host.text] = name
            self._prompt_hosts.clear()
            self._configured_hosts.clear()
        self._configured_hosts.setdefault(name.text, name)
        self._host_names += 1

    def add_setting(self) -> None:
        """Take account of a setting that is converted."""
        self._part_has_settings = True
        self._sections.add(self._host_names)
        if not self._is_configuring:
            self._has_setting_outside = True
        if self._part.host:
            host = self._new_names.get(self._part.host.text, self._part.host)
            self._prompt_hosts.setdefault(host.text, host)
