"""The users of keepalived's scripts, and warnings of scripts that gain the privileges of root by the conversion.

When keepalived starts, it reads all `global_defs` before any other block. So the last `script_user` applies to every
script that names no user, wherever it is, and the conversion follows that. A reload reads the file from top to bottom
instead. With `script_user eve` above a script and `script_user root` below it, root runs the script after a start, and
eve after a reload. Such a script gets a warning.

Without any user, keepalived takes keepalived_script if the router has it, and the written files do the same. With
`enable_script_security`, it also checks who can change a script. `convert` usually runs on another machine, and cannot
do that. So it warns of every script for which the result could matter.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence

from vyos_cluster.convert.vrrp.command_lines import Command
from vyos_cluster.convert.vrrp.keepalived_blocks import Statement
from vyos_cluster.convert.vyos.words import Word, texts

_DEFAULT_USER = "keepalived_script"
_OTHER_USER_AFTER_RELOAD = (
    "the last script_user makes root run this script, as keepalived did after a start, but after a reload, keepalived "
    "ran it as {user}; by hand: keep only the script_user that you want, above all scripts, and convert again"
)
_UNCHECKED_PATH = (
    "with enable_script_security, keepalived did not run this script as root if another user could change it, but the "
    "agent does not check that; by hand: make sure that only root owns and can write the script and every directory "
    "above it (namei -l PATH)"
)
_NOT_RUN = (
    "with enable_script_security, keepalived did not run this script at all if the user keepalived_script is missing, "
    "but root then runs it; by hand: create that user, or remove the script if it should not run"
)


class ScriptUsers:
    """What the `global_defs` of one file say about its scripts.

    A user is (USER,) or (USER, GROUP), or () if the file names none. The parameter `own_user` has the words
    `[USER [GROUP]]` of the script itself.
    """

    def __init__(self, blocks: Sequence[Statement]) -> None:
        self._checks_paths = False
        self._user_above: dict[int, tuple[str, ...]] = {}
        """The `script_user` that precedes each statement, by the statement's id()."""
        self._last_user: tuple[str, ...] = ()
        self._all_names: list[str] = []
        """The users and groups of every `script_user`."""
        for block in blocks:
            for statement in block.inner:
                self._user_above[id(statement)] = self._last_user
                match block.option.text, statement.option.text:
                    case "global_defs", "script_user" if statement.values:
                        self._last_user = texts(statement.values[:2])
                        self._all_names += self._last_user
                    case "global_defs", "enable_script_security":
                        self._checks_paths = True

    def why_ignored(self, own_user: Sequence[Word]) -> str:
        """Return why keepalived cannot find the user of a script, and so ignores it, or "".

        One invalid `script_user` is enough for that, even if a valid one follows.
        """
        for name in texts(own_user[:2]) or self._all_names:
            if name.isdigit():
                return f"keepalived ignores it, because it takes {name} as a name; name the user and the group"
        return ""

    def assign(self, command: Command, script: Statement, own_user: Sequence[Word]) -> Command:
        """Return the command of the statement `script` with its user and its warnings."""
        user = texts(own_user[:2]) or self._last_user
        user_after_reload = texts(own_user[:2]) or self._user_above[id(script)]
        warnings = self._warnings(user, user_after_reload)
        return dataclasses.replace(
            command, user=user or (_DEFAULT_USER,), user_is_optional=not user, root_warnings=warnings
        )

    def _warnings(self, user: tuple[str, ...], user_after_reload: tuple[str, ...]) -> tuple[str, ...]:
        if not user:
            return (_NOT_RUN, _UNCHECKED_PATH) if self._checks_paths else ()
        if "root" not in user:  # keepalived also protects the group root
            return ()

        warnings = [_UNCHECKED_PATH] if self._checks_paths else []
        if user[0] == "root" and user_after_reload[:1] != ("root",):
            name = ":".join(user_after_reload) or f"{_DEFAULT_USER} if that user exists"
            warnings.append(_OTHER_USER_AFTER_RELOAD.format(user=name))
        return tuple(warnings)
