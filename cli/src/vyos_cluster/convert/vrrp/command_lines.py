"""Parsing of the scripts' command lines, to recognize commands that a field of a VyosCluster can replace."""

from __future__ import annotations

import dataclasses
import posixpath
import re
import shlex

_NAME = r"[A-Za-z0-9_][A-Za-z0-9_.@-]*"
_PROCESS = re.compile(rf"(?:killall(?: -q)? -(?:s )?0|pkill -0(?: -x)?|pidof(?: -[sq])?|pgrep(?: -x)?) ({_NAME})")
_STATUS = re.compile(rf"systemctl (?:is-active|status) (?P<unit>{_NAME})|service (?P<service>{_NAME}) status")
_TCP = re.compile(r"< ?/dev/tcp/(?P<host>[0-9.]+|localhost)/(?P<port>[0-9]{1,5})")
_ACTION = re.compile(
    rf"systemctl (?P<verb>start|restart|stop) (?P<units>{_NAME}(?: {_NAME})*)"
    rf"|service (?P<unit>{_NAME}) (?P<late_verb>start|restart|stop)"
)
_CONNTRACKD = re.compile(r"conntrackd|conntrack[-_]?sync|primary[-_]backup\.sh")
_SHELL_OPERATOR = re.compile(r"\|\|?|&&")
_LAUNCHERS = ("sh", "bash", "sudo", "env")
_NO_EFFECT = ("-q", "--quiet", "--no-block", "--no-pager")
"""Options of systemctl that change neither the unit nor the result."""
_SHELL_SYNTAX = re.compile(
    r"\[\[|[.:!{]|[(`].*|\$\(.*|\w+=.*|(if|for|while|until|case|exit|return|cd|source|eval|exec|export|set|unset"
    r"|command|type|hash|read|let|local|declare|trap|ulimit|umask|wait);?",
    re.DOTALL,
)
"""The first word of a command that only a shell can run. `test`, `[`, `echo` and `kill` are also programs."""


@dataclasses.dataclass(frozen=True, slots=True)
class Command:
    """A program with its arguments, and the user and the group that run it. The default user is root."""

    words: tuple[str, ...]
    user: tuple[str, ...] = ()
    """(), (USER,) or (USER, GROUP)."""
    user_is_optional: bool = False
    """Whether root runs the command on a router that lacks the user."""
    root_warnings: tuple[str, ...] = dataclasses.field(default=(), compare=False)
    """The notes to print if a hook or a check runs this command, because it may gain the privileges of root."""

    @classmethod
    def split(cls, text: str) -> Command:
        """Split a command line as keepalived does. Quotes group words, but there is no shell expansion."""
        try:
            words = ["/bin/bash", "-c", text] if text.startswith("</") else shlex.split(text)
        except ValueError:
            words = text.split()
        return cls(tuple(words))

    @property
    def title(self) -> str:
        """The program and its user, for notes. It omits the arguments, which may be secret."""
        program, *arguments = self.words
        title = f"{program} with its arguments from this line" if arguments else program
        condition = " if that user exists" if self.user_is_optional else ""
        return f"{title} as the user {':'.join(self.user)}{condition}" if self.user else title

    @property
    def is_shell_syntax(self) -> bool:
        """Whether the first word is no program, but a builtin or a keyword of the shell, such as `exit` or `[[`."""
        return _SHELL_SYNTAX.fullmatch(self.words[0]) is not None

    @property
    def needs_shell(self) -> bool:
        """Whether an argument is an operator of the shell, such as |, which the program then gets as plain text."""
        return any(map(_SHELL_OPERATOR.fullmatch, self.words[1:]))

    def line(self, *more: str) -> str:
        """Return the command for a shell script, with further arguments."""
        command = shlex.join([*self.words, *more])
        if all(name == "root" for name in self.user):
            return command
        user, *group = map(shlex.quote, self.user)
        gid = group[0] if group else f"$(id -g {user})"
        # runuser is unsuitable, because it stays as the parent process, and `pgrep -f NAME` would match it.
        switch = f"setpriv --reuid {user} --regid {gid} --init-groups --"
        if self.user_is_optional:
            switch = f"$(id {user} >/dev/null 2>&1 && echo {switch})"
        return f"{switch} {command}"

    def process(self) -> str | None:
        """Return the name of the process, if the command only tests that one exists."""
        match = _PROCESS.fullmatch(";".join(self._simple()))
        return match[1] if match else None

    def active_unit(self) -> str | None:
        """Return the name of the unit, if the command only tests that it is active."""
        match = _STATUS.fullmatch(";".join(self._simple()))
        return (match["unit"] or match["service"]) if match else None

    def tcp(self) -> dict[str, object] | None:
        """Return the field `tcp` of a check, if the command only connects to a port."""
        match self.words:
            case [_shell, "-c", script] if target := _TCP.fullmatch(script):
                return {"address": target["host"].replace("localhost", "127.0.0.1"), "port": int(target["port"])}
        return None

    def unit_actions(self) -> list[tuple[str, bool]]:
        """Return each unit and whether it runs afterwards, if the command only starts and stops units."""
        actions = []
        for text in self._simple():
            match = _ACTION.fullmatch(text)
            if match is None:
                return []
            runs = (match["verb"] or match["late_verb"]) != "stop"
            actions += [(unit.removesuffix(".service"), runs) for unit in (match["units"] or match["unit"]).split()]
        return actions

    def names_conntrackd(self) -> bool:
        """Return whether any word shows that the router runs conntrackd."""
        return any(map(_CONNTRACKD.search, self.words))

    def controls_conntrackd(self) -> bool:
        """Return whether this only runs conntrackd, or one of its scripts, judging by the path."""
        program = next((word for word in self.words if posixpath.basename(word) not in _LAUNCHERS), "")
        units = {unit for unit, _ in self.unit_actions()}
        return bool(_CONNTRACKD.search(program)) or units == {"conntrackd"}

    def _simple(self) -> list[str]:
        """Split this command line into simple commands, in the spelling that this module's patterns expect.

        `sh -c "/bin/systemctl -q stop a; /etc/init.d/b stop >/dev/null"` gives "systemctl stop a" and "service b stop".
        """
        match self.words:
            case [shell, "-c", script] if posixpath.basename(shell) in ("sh", "bash"):
                without_redirections = re.sub(r"\s*(?:[12&]?> ?/dev/null|2>&1)", "", script)
                parts = [part.split() for part in re.split(r";|&&", without_redirections) if part.strip()]
            case _:
                parts = [list(self.words)]

        commands = []
        for program, *rest in parts:
            directory, name = posixpath.split(program)
            kept = [word for word in rest if name != "systemctl" or word not in _NO_EFFECT]
            command = " ".join([name, *kept])
            commands.append(f"service {command}" if directory == "/etc/init.d" else command)
        return commands
