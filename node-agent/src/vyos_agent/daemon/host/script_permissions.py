"""Decide whether root may run a hook or a check: only if no other user can change what its path leads to.

A script is run by its path, a moment after this test. So a safe file is not enough: a user who can rename an entry on
the way can swap the file in between. For example, with the link /etc/vyos-cluster/hooks/check -> /srv/app/check:

    /etc/vyos-cluster/hooks, /srv/app/check     must belong to root, and be writable only by root
    /, /etc, /etc/vyos-cluster, /srv, /srv/app  must belong to root, and not be writable by all users

A sticky directory, such as /tmp, may be writable by all, because only its owner and an entry's owner can replace that
entry. A directory on the way that a group can write to is tolerated and reported: an administrator has chosen that
group, as with `staff` in Debian's /usr/local. A write permission in an ACL shows in the mode as that of the group.
"""

from __future__ import annotations

import collections
import dataclasses
import errno
import os
import stat
from collections.abc import Iterator
from pathlib import Path

LINKS_MAX = 40
"""How many symbolic links the kernel follows in one path (path_resolution(7))."""


@dataclasses.dataclass(frozen=True, slots=True)
class Permissions:
    """Who can change an existing script. The defaults describe one that root may run."""

    refusal: str = ""
    """Why it is not run, such as that another user could change it, with the path at fault; "" if it may run."""
    group_writable: tuple[Path, ...] = ()
    """The directories on the way to it that a group can write to."""
    repair: str = "correct that owner or mode, or move the script"
    """The advice for `refusal`."""
    is_broken_link: bool = False


def inspect(directory: Path, name: str) -> Permissions | None:
    """Return the permissions of a script in the directory of the hooks, or None if there is none. May block."""
    path = directory / name
    try:
        if not path.stat().st_mode & stat.S_IXUSR:
            return Permissions(f"{path} is not executable", repair="run chmod +x on it, or remove it")
        if refusal := _not_only_roots(directory) or _not_only_roots(path):
            return Permissions(refusal)

        group_writable = []
        for parent, entry in _steps(path):
            status = parent.stat()
            if _is_other_user(status.st_uid):
                return Permissions(f"the directory {parent} does not belong to root")
            is_sticky = status.st_mode & stat.S_ISVTX
            if is_sticky and not _is_other_user(entry.lstat().st_uid):
                continue
            if status.st_mode & stat.S_IWOTH:
                if is_sticky:
                    return Permissions(f"{entry} does not belong to root")
                return Permissions(f"the directory {parent} is writable by all users")
            if status.st_mode & stat.S_IWGRP and parent not in group_writable:
                group_writable.append(parent)
    except OSError:
        return _of_broken_link(path)
    return Permissions(group_writable=tuple(group_writable))


def _of_broken_link(path: Path) -> Permissions | None:
    """Return the refusal of a script that cannot be found, or None if there is not even a link."""
    try:
        target = path.readlink()
    except OSError:
        return None
    repair = "correct it, or replace it with a copy; an agent's pod sees no other directory of the node"
    return Permissions(refusal=f"{path} is a broken link to {target}", repair=repair, is_broken_link=True)


def _not_only_roots(path: Path) -> str:
    """Return why a user other than root can change a script or the directory of the hooks, or ""."""
    status = path.stat()
    if status.st_uid != 0:
        return f"{path} does not belong to root"
    if status.st_mode & (stat.S_IWGRP | stat.S_IWOTH):
        return f"{path} is writable by users other than root"
    return ""


def _steps(path: Path) -> Iterator[tuple[Path, Path]]:
    """Yield each directory in which the kernel looks up a name to resolve a path, with that entry. Raises OSError."""
    parent = Path("/")
    names = collections.deque(path.absolute().parts)
    links = 0
    while names:
        name = names.popleft()
        if name.startswith("/"):  # the first part of an absolute path
            parent = Path("/")
            continue
        if name == "..":
            parent = parent.parent
            continue
        entry = parent / name
        yield parent, entry
        if not entry.is_symlink():
            parent = entry
            continue
        links += 1
        if links > LINKS_MAX:
            raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
        names.extendleft(reversed(entry.readlink().parts))


def _is_other_user(uid: int) -> bool:
    """Return whether a file's owner is a user other than root.

    In a user namespace, the machine's root has no id, and the kernel shows `nobody` as the owner of / and /tmp. An
    owner without an id is outside of the namespace, and so is none of its users.
    """
    if uid == 0:
        return False
    try:
        mappings = Path("/proc/self/uid_map").read_text().splitlines()
    except FileNotFoundError:  # the kernel has no user namespaces
        return True
    for mapping in mappings:
        first, _, count = map(int, mapping.split())
        if first <= uid < first + count:
            return True
    return False
