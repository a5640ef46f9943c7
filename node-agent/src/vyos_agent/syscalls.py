"""System calls that `os` lacks, some only if Python was built for an old C library, as conda-forge's is."""

import ctypes
import os
from pathlib import Path

_SYS_PIDFD_OPEN = 434
"""The same number on all architectures except Alpha and MIPS. glibc has a wrapper only since 2.36."""
_MFD_CLOEXEC = 1
_IN_MOVED_FROM = 0x40
_IN_MOVED_TO = 0x80
_IN_CREATE = 0x100
_IN_DELETE = 0x200
_libc = ctypes.CDLL(None, use_errno=True)


def pidfd_open(pid: int) -> int:
    """Return a file descriptor that becomes readable when a process ends. Raises OSError."""
    return checked(_libc.syscall(_SYS_PIDFD_OPEN, pid, 0))


def memfd_create(name: str) -> int:
    """Return the descriptor of a new file that exists only in memory. Raises OSError."""
    return checked(_libc.memfd_create(name.encode(), _MFD_CLOEXEC))


def watch_directory(directory: Path) -> int:
    """Return an inotify descriptor that becomes readable when a directory gains or loses an entry. Raises OSError."""
    inotify = checked(_libc.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC))
    events = _IN_CREATE | _IN_DELETE | _IN_MOVED_FROM | _IN_MOVED_TO
    try:
        checked(_libc.inotify_add_watch(inotify, os.fsencode(directory), events))
    except OSError:
        os.close(inotify)
        raise
    return inotify


def checked(result: int) -> int:
    """Return the result of a call of the C library. Raises OSError with errno if it is negative."""
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result
