"""The nodes as machines: disk, power, and running commands. Their software is configured in node/."""

import contextlib
import shutil
import subprocess
import sys
from pathlib import Path

from testbed import layout
from testbed.containers import store
from testbed.containers.images import images
from testbed.layout import NODES
from testbed.machines import cgroups, daemons, network, seed
from testbed.paths import HERE, cache
from testbed.programs.bins import bins
from testbed.shell import TestbedError, children, run, wait
from testbed.tree import node_tree

DISKS_SUFFIX = "-nodes"
"""Ends the name of each testbed's directory of disks."""
_UNITS = ("containerd", "kubelet", "kube-proxy")
"""What `revive` starts. Not ssh: it is the host service of the tests, which the agent must restore."""
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/k8s"


def disks() -> Path:
    """Return the directory with the disks of this testbed's nodes."""
    return cache() / f"{layout.PREFIX}{DISKS_SUFFIX}"


def disk(node: str) -> Path:
    """Return the directory with a node's disk. It survives power cuts and reboots, but not `down`."""
    return disks() / node


def check(node: str) -> str:
    """Return the name if it is that of a node; otherwise raise TestbedError."""
    if node not in NODES:
        raise TestbedError(f"unknown node {node!r}; the nodes are {', '.join(NODES)}")
    return node


def wipe(node: str) -> None:
    """Delete a node's disk."""
    shutil.rmtree(disk(check(node)), ignore_errors=True)


def new_disk(node: str, images_store: Path) -> None:
    """Create an empty disk for a node, with the images of a containerd store."""
    wipe(node)
    store.copy(images_store, disk(node) / "var/lib/containerd")


def power_on(node: str, bare_tree: Path | None = None) -> None:
    """Switch a node on. Returns when the node starts to boot; it becomes Ready some seconds later.

    With `bare_tree`, it boots that root file system, and gets no settings or addresses (bare.py).
    """
    if daemons.alive(f"power-{check(node)}"):
        raise TestbedError(f"{node} is already on")
    network.uncable(node)  # the node may have shut itself down
    for folder in ("upper", "work", "root", "seed"):
        (disk(node) / folder).mkdir(parents=True, exist_ok=True)
    if not bare_tree:
        seed.write(node, disk(node) / "seed")
    environment = {
        "PATH": _PATH,
        "PYTHONPATH": str(HERE.parent),
        layout.CHOICE: str(layout.NUMBER),
        "NODE": node,
        "TREE": str(bare_tree or node_tree()),
        "BARE": "yes" if bare_tree else "",
        "DISK": str(disk(node)),
        "BIN": str(bins()),
        "IMAGES": str(cache() / "images"),
        "HIERARCHIES": "" if cgroups.IS_V2 else " ".join(cgroups.V1_CONTROLLERS),
    }
    daemons.start(f"power-{node}", [sys.executable, "-m", "testbed.machines.power", node], env=environment)
    wait(lambda: cgroups.members(node), 10, f"{node} to start booting; see {daemons.log_file(f'power-{node}')}")


def power_off(node: str) -> None:
    """Cut a node's power: all its processes end at once, and its links lose their carrier."""
    # The kernel kills the processes one by one, so a guardian could still announce the end of its daemon.
    with contextlib.suppress(FileNotFoundError):  # the node is off already
        cgroups.freeze(check(node), True)
    daemons.end(f"power-{node}")
    network.uncable(node)
    cgroups.end(node)


def revive(node: str) -> None:
    """Bring a node back to normal if it is off or hangs, or has stopped units or paused containers."""
    if not daemons.alive(f"power-{check(node)}"):
        power_on(node)
        return
    cgroups.thaw_all(node)
    wait(lambda: _units_started(node), 60, f"{node} to respond")


def _units_started(node: str) -> bool:
    try:
        execute(node, "systemctl", "start", *_UNITS)
    except TestbedError:  # the node is booting
        return False
    return True


def command(node: str, *words: str, online: bool = False) -> list[str]:
    """Return the command line that runs a command in a node's namespaces and cgroups.

    With `online`, it stays in this machine's network namespace, so that it can download packages.
    """
    supply = daemons.pid(f"power-{check(node)}")
    # power.py -> unshare -> PID 1
    pid1 = next((pid for unshare in children(supply) for pid in children(unshare)), None)
    if pid1 is None:
        raise TestbedError(f"{node} is off")
    if cgroups.is_frozen(node):
        raise TestbedError(f"{node} hangs: no command can run on it")
    namespaces = ["--mount", "--uts", "--ipc", "--pid", "--cgroup"] if online else ["--all"]
    enter = ["nsenter", f"--target={pid1}", *namespaces, "--", "env", "-i", f"PATH={_PATH}", "TERM=dumb", *words]
    script = cgroups.enter_script(cgroups.of_commands(node))
    return ["sh", "-c", f'{script}; exec "$@"', "sh", *enter]


def execute(node: str, *words: str, stdin: str | None = None, timeout_s: float | None = 60) -> str:
    """Run a command in a node and return its output."""
    return run(*command(node, *words), stdin=stdin, timeout_s=timeout_s)


def boot_id(node: str) -> str | None:
    """Return the ID of a node's current boot, or None if the node is off or hangs."""
    try:
        return execute(node, "cat", "/proc/sys/kernel/random/boot_id").strip()
    except TestbedError:
        return None


def load_images() -> None:
    """Build changed images, and load them into all running nodes."""
    images()
    names = [node for node in NODES if daemons.alive(f"power-{node}")]
    loading = [subprocess.Popen(command(node, "testbed-images"), stdout=subprocess.DEVNULL) for node in names]
    failed = [node for node, process in zip(names, loading, strict=True) if process.wait() != 0]
    if failed:
        raise TestbedError(f"the images could not be loaded into {', '.join(failed)}, see above")


def import_image(node: str, archive: Path) -> None:
    """Load an image archive into a node."""
    with archive.open("rb") as content:
        words = command(node, "ctr", "-n", "k8s.io", "images", "import", "-")
        done = subprocess.run(words, stdin=content, capture_output=True, text=True)
    if done.returncode != 0:
        raise TestbedError(f"{archive} could not be imported into {node}: {done.stderr.strip()}")


def container(node: str, name: str) -> str:
    """Return the ID of the running or paused container with this name in its pod."""
    return _find_container(node, name)[0]


def freeze_container(node: str, name: str, frozen: bool) -> None:
    """Freeze or thaw all processes of a container.

    This does not use `ctr tasks pause`. If an exec probe starts at that moment, its `runc init` is frozen too, and the
    pod's shim waits for it. The shim then answers no request for minutes, not even `ctr tasks resume`.
    """
    cgroups.freeze(_find_container(node, name)[1], frozen)


def signal_container(node: str, name: str, signal_name: str) -> None:
    """Send a signal, such as SIGKILL, to the first process of a container through containerd, without Kubernetes."""
    _ctr(node, "tasks", "kill", "--signal", signal_name, container(node, name))


def _find_container(node: str, name: str) -> tuple[str, str]:
    """Return the ID and the cgroup of the container with this name that has processes, without a call to its shim."""
    for container_id in _ctr(node, "containers", "ls", "-q", f'labels."io.kubernetes.container.name"=={name}').split():
        if cgroup := cgroups.of_container(node, container_id):
            return container_id, cgroup
    raise TestbedError(f"no container {name!r} runs on {node}")


def _ctr(node: str, *words: str) -> str:
    return execute(node, "ctr", "-n", "k8s.io", *words)
