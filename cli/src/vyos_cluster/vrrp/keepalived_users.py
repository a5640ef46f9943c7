"""The users of keepalived's scripts, and warnings of scripts that gain the privileges of root by the conversion.

keepalived decides on the router: it looks up the user keepalived_script, and with `enable_script_security`, it checks
who can change a script. `convert` usually runs on another machine, and can do neither. So it warns of every script for
which the result could matter.
"""

from __future__ import annotations

from collections.abc import Sequence

from vyos_cluster.vrrp.keepalived_blocks import Statement
from vyos_cluster.vyos_config.tokenizer import texts

_DEFAULT_USER = (
    "this script names no user, so it now runs as root, but keepalived ran it as keepalived_script if that user "
    "exists; by hand: if `id keepalived_script` succeeds on the router, begin the file with "
    "`global_defs { script_user keepalived_script }`, and convert again"
)
_UNCHECKED_PATH = (
    "with enable_script_security, keepalived did not run this script as root if another user could change it, but the "
    "agent does not check that; by hand: make sure that only root owns and can write the script and every directory "
    "above it (namei -l PATH)"
)
_NOT_RUN = (
    "with enable_script_security, keepalived did not run this script at all if the user keepalived_script is missing, "
    "but now root runs it; by hand: remove it if it should not run"
)
_NUMERIC_ROOT = (
    "keepalived did not run this script, because it takes 0 as a name, but here 0 is root; by hand: name the user and "
    "the group, or remove the script, and convert again"
)


class ScriptUsers:
    """What the `global_defs` of one file say about its scripts."""

    def __init__(self, blocks: Sequence[Statement]) -> None:
        self._checks_paths = False
        self._users_before: dict[int, tuple[str, ...]] = {}
        """The `script_user` that precedes each statement, by the statement's id()."""
        self._last_user: tuple[str, ...] = ()
        for block in blocks:
            for statement in block.inner:
                self._users_before[id(statement)] = self._last_user
                match block.option.text, statement.option.text:
                    case "global_defs", "script_user" if statement.values:
                        self._last_user = texts(statement.values[:2])
                    case "global_defs", "enable_script_security":
                        self._checks_paths = True

    def default(self, script: Statement) -> tuple[str, ...]:
        """Return the user and the group of a script that names none, or () if the file does not decide that.

        keepalived applies `script_user` only to the scripts below it. One that comes too late still shows what the
        author wanted, so it is used unless it is root.
        """
        if user := self._users_before[id(script)]:
            return user
        return () if "root" in self._last_user else self._last_user

    def warnings(self, user: tuple[str, ...]) -> tuple[str, ...]:
        """Return the warnings for a script with this user and group. keepalived also protects the group root."""
        if "0" in user:
            return (_NUMERIC_ROOT,)
        if not user:
            return (_DEFAULT_USER, _NOT_RUN, _UNCHECKED_PATH) if self._checks_paths else (_DEFAULT_USER,)
        return (_UNCHECKED_PATH,) if self._checks_paths and "root" in user else ()
