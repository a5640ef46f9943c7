"""Control groups of the testbed: `vc-testbed/host/NAME` for each daemon on the machine, `vc-testbed/NODE` per node.

Every process of the testbed is in one of them, so that `down` finds and ends all of them without PID files. The testbed
uses the version of cgroups that the machine has: v1 has one hierarchy per controller, v2 has one for all.
"""

import contextlib
import os
import signal
import time
from pathlib import Path

from testbed.layout import PREFIX
from testbed.shell import TestbedError

ROOT = Path("/sys/fs/cgroup")
GROUP = f"{PREFIX}-testbed"
CONTROLLERS = ("cpu", "cpuset", "io", "memory", "pids")
"""The controllers of v2 that a node needs."""
V1_CONTROLLERS = ("freezer", "cpu", "cpuacct", "cpuset", "memory", "devices", "blkio", "pids", "systemd")
"""The hierarchies of v1 that a node needs. The freezer is also used to list processes."""
IS_V2 = (ROOT / "cgroup.controllers").exists()
HIERARCHIES = (ROOT,) if IS_V2 else tuple(ROOT / controller for controller in V1_CONTROLLERS)
END_S = 30.0
_FREEZER = ("cgroup.freeze", "0", "1") if IS_V2 else ("freezer.state", "THAWED", "FROZEN")


def lacks_controllers() -> str | None:
    """Return why the testbed cannot create its cgroups, or None."""
    if IS_V2:
        present = (ROOT / "cgroup.controllers").read_text().split()
        absent = [controller for controller in CONTROLLERS if controller not in present]
    else:
        absent = [folder.name for folder in HIERARCHIES if not (folder / "cgroup.procs").exists()]
    if absent:
        return f"it needs the cgroup controllers {', '.join(absent)} in {ROOT}"
    return None if os.access(HIERARCHIES[0], os.W_OK) else f"it needs write access to {ROOT}"


def make(name: str) -> None:
    """Create a cgroup."""
    for hierarchy in HIERARCHIES:
        folder = hierarchy
        for part in (GROUP, *name.split("/")):
            if IS_V2:
                enable = " ".join(f"+{controller}" for controller in CONTROLLERS)
                (folder / "cgroup.subtree_control").write_text(enable)
            folder = folder / part
            folder.mkdir(exist_ok=True)
            if hierarchy.name == "cpuset":  # a cpuset without values accepts no process
                for file in ("cpuset.cpus", "cpuset.mems"):
                    (folder / file).write_text((hierarchy / file).read_text())


def enter_script(name: str) -> str:
    """Return a line of shell script that moves the shell itself into the cgroup."""
    files = " ".join(str(hierarchy / GROUP / name / "cgroup.procs") for hierarchy in HIERARCHIES)
    return f"for f in {files}; do echo $$ > $f || exit 125; done"


def of_commands(node: str) -> str:
    """Return the cgroup for commands that run on a node in addition to its own processes."""
    if not IS_V2:
        return node
    # In v2, a cgroup with children cannot have processes itself
    with contextlib.suppress(FileNotFoundError):  # the node was switched off in the meantime
        (ROOT / GROUP / node / "commands").mkdir(exist_ok=True)
    return f"{node}/commands"


def of_container(node: str, container_id: str) -> str | None:
    """Return the cgroup of a container on a node, or None if the container has no processes."""
    top = HIERARCHIES[0] / GROUP
    names = (str(folder.relative_to(top)) for folder in _tree(top / node) if container_id in folder.name)
    return next(filter(members, names), None)


def members(name: str) -> list[int]:
    """Return the PIDs of a cgroup and of all cgroups below it."""
    pids: set[int] = set()
    for folder in _tree(HIERARCHIES[0] / GROUP / name):
        try:
            pids.update(int(pid) for pid in (folder / "cgroup.procs").read_text().split())
        except OSError:  # the cgroup was removed in the meantime
            continue
    return sorted(pids)


def freeze(name: str, frozen: bool) -> None:
    """Freeze or thaw all processes of a cgroup."""
    file, thawed, stopped = _FREEZER
    (HIERARCHIES[0] / GROUP / name / file).write_text(stopped if frozen else thawed)


def thaw_all(name: str) -> None:
    """Thaw a cgroup and all cgroups below it."""
    file, thawed, _ = _FREEZER
    for folder in reversed(_tree(HIERARCHIES[0] / GROUP / name)):
        with contextlib.suppress(OSError):  # the cgroup was removed in the meantime
            (folder / file).write_text(thawed)


def is_frozen(name: str) -> bool:
    """Return whether a cgroup is frozen."""
    file, thawed, _ = _FREEZER
    return (HIERARCHIES[0] / GROUP / name / file).read_text().strip() != thawed


def end(name: str) -> None:
    """Kill all processes of a cgroup, wait until they have ended, and remove the cgroup."""
    deadline = time.monotonic() + END_S
    while pids := members(name):
        if IS_V2:  # all at once, so that none of them reacts to the end of another
            with contextlib.suppress(OSError):  # before Linux 5.14
                (ROOT / GROUP / name / "cgroup.kill").write_text("1")
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        # A frozen task (of a hanging node or a paused container) dies only after it is thawed. Kill first, then thaw,
        # so that no process runs again for a moment.
        thaw_all(name)
        if time.monotonic() > deadline:
            raise TestbedError(f"these processes of {GROUP}/{name} did not end after SIGKILL: {pids}")
        time.sleep(0.02)
    for hierarchy in HIERARCHIES:
        folder = hierarchy / GROUP / name
        while not remove(folder):
            if time.monotonic() > deadline:
                raise TestbedError(f"cgroup {folder} is still busy")
            time.sleep(0.02)


def remove(folder: Path) -> bool:
    """Try to remove any cgroup of the machine, and those below it. Return whether it is gone."""
    for path in reversed(_tree(folder)):
        with contextlib.suppress(OSError):  # still busy, or already removed
            path.rmdir()
    return not folder.exists()


def remove_all() -> None:
    """End all processes in the testbed's cgroups, and remove these cgroups."""
    if leftovers():
        end(".")


def leftovers() -> list[Path]:
    """Return the testbed's top cgroups that exist."""
    return [hierarchy / GROUP for hierarchy in HIERARCHIES if (hierarchy / GROUP).exists()]


def _tree(folder: Path) -> list[Path]:
    """Return a directory and all directories below it, parents first. rglob would fail if a cgroup is removed
    meanwhile.
    """
    return [Path(path) for path, _, _ in os.walk(folder)]
