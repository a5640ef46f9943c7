"""A private Docker daemon for a machine without Docker. It runs in its own namespaces.

Its only networks are its own bridges, and its only images are those loaded here. Killing one process ends the daemon,
its containers and their pods. The machine's firewall, mounts and sysctls do not change.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from testbed.kind.bins import HERE, kind_bins
from testbed.kind.image import node_image
from testbed.machines import cgroups
from testbed.paths import cache, locked
from testbed.programs import packages
from testbed.programs.bins import bins
from testbed.shell import TestbedError, children, quiet, run, step, wait
from testbed.tree import node_tree

IMAGE = "kindest/node:own"
GROUP = "vc-kind"
_NAMESPACES = ("--mount", "--net", "--pid", "--uts", "--ipc", "--cgroup")
_SYS_RESOURCE = 24  # linux/capability.h
_MODULES = Path("/lib/modules")  # kind mounts it into the nodes, so it must exist
_DOCKERFILE = (
    "FROM vyos-cluster/node-tree\nENV container=docker\nSTOPSIGNAL SIGRTMIN+3\n"
    'ENTRYPOINT ["/usr/local/bin/entrypoint", "/sbin/init"]\n'
)

_process: subprocess.Popen[bytes] | None = None
"""The daemon, if this process started it. The reference prevents Python's warning about a child that is still running.
"""


def state() -> Path:
    """Return the directory with the files of the running daemon."""
    return cache() / "kind" / "state"


def up() -> None:
    """Start the daemon, and load the node image. Remove an earlier daemon first."""
    packages.require(["iptables"])  # Docker calls it
    down()
    archive = node_image()
    tools = programs()
    state().mkdir(parents=True, exist_ok=True)
    if not _MODULES.exists():
        _MODULES.mkdir()
        (state() / "made-modules").touch()
    with step("start a private Docker daemon"):
        _start(tools)
    _load_image(archive)


def down() -> None:
    """Stop the daemon and everything in it. Its images stay in the cache, its containers do not."""
    global _process
    pid = _outer()
    if pid is not None:
        with contextlib.suppress(TestbedError):  # the daemon may hang or may not have started; the next start cleans up
            _clear()
        os.kill(pid, signal.SIGKILL)
    if _process is not None:
        _process.wait()
        _process = None
    folders = [cgroups.ROOT / controller / GROUP for controller in cgroups.V1_CONTROLLERS]
    wait(
        lambda: all([cgroups.remove(folder) for folder in folders]), 60, f"the cgroups {GROUP} to be empty", every_s=0.1
    )
    if (state() / "made-modules").exists():
        with contextlib.suppress(OSError):
            _MODULES.rmdir()
    shutil.rmtree(state(), ignore_errors=True)


def inside() -> list[str]:
    """Return the prefix for commands that run in the daemon's namespaces."""
    pid = _outer()
    if pid is None:
        raise TestbedError("the Docker daemon of testbed/kind does not run")
    inner = children(pid)
    if not inner:
        raise TestbedError(f"the Docker daemon of testbed/kind did not start:\n{_log()}")
    return ["nsenter", f"--target={inner[0]}", *_NAMESPACES, f"--wd={HERE.parents[1]}", "--"]


def environment() -> dict[str, str]:
    """Return the environment for such a command: our programs come first in PATH, and HOME is separate."""
    path = f"{cache() / 'kind' / 'tools'}:{kind_bins()}:{bins()}:/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin"
    home = str(state())
    return {"PATH": path, "HOME": home, "DOCKER_HOST": "unix:///run/docker.sock", "KUBECONFIG": f"{home}/kubeconfig"}


def _outer() -> int | None:
    """Return the PID of the process that holds the namespaces, or None if it has ended."""
    with contextlib.suppress(OSError, ValueError):
        pid = int((state() / "pid").read_text())
        if b"unshare" in Path(f"/proc/{pid}/cmdline").read_bytes():
            return pid
    return None


def _log() -> str:
    with contextlib.suppress(OSError):
        return (state() / "dockerd.log").read_text()[-3000:]
    return ""


def programs() -> Path:
    """Return the daemon's programs: Docker from its Debian package, containerd and runc from the nodes' root file
    system.
    """
    out = cache() / "kind" / "tools"
    out.parent.mkdir(exist_ok=True)
    with locked("kind-tools"):
        if not (out / "dockerd").exists():
            shutil.rmtree(out, ignore_errors=True)
            with step("unpack Docker from its Debian package"), tempfile.TemporaryDirectory(dir=out.parent) as work:
                os.chmod(work, 0o755)
                try:
                    run("sh", "-c", 'cd "$0" && apt-get -q download docker.io', work)
                except TestbedError as error:
                    raise TestbedError(f"{error}\nIf the package was not found, run: apt-get update") from None
                (package,) = Path(work).glob("docker.io_*.deb")
                run("dpkg", "-x", str(package), f"{work}/tree")
                (Path(work) / "tools").mkdir()
                for name in ("bin/docker", "sbin/dockerd", "bin/docker-proxy", "sbin/docker-proxy"):
                    if (program := Path(work) / "tree/usr" / name).exists():
                        shutil.copy2(program, Path(work) / "tools")
                (Path(work) / "tools").rename(out)
        tree = node_tree()
        links = {name: tree / "usr/bin" / name for name in ("containerd", "containerd-shim-runc-v2", "ctr")}
        links["runc"] = tree / "usr/sbin/runc" if _may(_SYS_RESOURCE) else HERE / "dockerd/runc"
        for name, target in links.items():
            (out / name).unlink(missing_ok=True)
            (out / name).symlink_to(target)
    return out


def _may(capability: int) -> bool:
    lines = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    return bool(int(lines["CapBnd"], 16) >> capability & 1)


def _start(tools: Path) -> None:
    data = cache() / "kind" / "docker"
    data.mkdir(exist_ok=True)
    for controller in cgroups.V1_CONTROLLERS:
        folder = cgroups.ROOT / controller / GROUP
        folder.mkdir(exist_ok=True)
        if controller == "cpuset":  # a cpuset without values accepts no process
            for file in ("cpuset.cpus", "cpuset.mems"):
                (folder / file).write_text((cgroups.ROOT / "cpuset" / file).read_text())
    enter = " ".join(f"{cgroups.ROOT}/{controller}/{GROUP}/cgroup.procs" for controller in cgroups.V1_CONTROLLERS)
    script = (
        f"for f in {enter}; do echo $$ > $f || exit 125; done; exec unshare {' '.join(_NAMESPACES)} --fork "
        f"--kill-child=KILL --propagation=private --mount-proc {HERE}/dockerd/init"
    )
    env = {**os.environ, "DATA": str(data), "TOOLS": str(tools), "RUNC": str(node_tree() / "usr/sbin/runc")}
    global _process
    with open(state() / "dockerd.log", "wb") as log:
        _process = started = subprocess.Popen(
            ["bash", "-c", script], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=env, start_new_session=True
        )
    (state() / "pid").write_text(str(started.pid))

    def answers() -> bool:
        if started.poll() is not None:
            raise TestbedError(f"the Docker daemon ended:\n{_log()}")
        return _outer() is not None and quiet("env", *_assignments(), *_entered("docker", "version"))

    try:
        wait(answers, 60, "the Docker daemon to answer", every_s=0.2)
    except TestbedError as error:
        raise TestbedError(f"{error}\n{_log()}") from None
    _clear()  # if an earlier daemon was killed, this one restarts its containers


def _clear() -> None:
    """Remove all containers and their volumes. Each volume has a copy of a node's /var."""
    if containers := run(*_entered("docker", "ps", "-aq"), env=environment(), timeout_s=30).split():
        run(*_entered("docker", "rm", "--force", "--volumes", *containers), env=environment(), timeout_s=120)


def _assignments() -> list[str]:
    return [f"{name}={value}" for name, value in environment().items()]


def _entered(*command: str) -> list[str]:
    try:
        return [*inside(), *command]
    except TestbedError:
        return ["false"]  # the daemon is not running yet


def _load_image(archive: Path) -> None:
    label = f"made-of={archive.stem}"
    if run(*_entered("docker", "images", "-q", "--filter", f"label={label}"), env=environment()).strip():
        return
    with step("load the node image into Docker"):
        run(*_entered("docker", "import", str(archive), "vyos-cluster/node-tree"), env=environment())
        # `docker import` does not support STOPSIGNAL and ENTRYPOINT
        build = _entered("docker", "build", "-q", "--label", label, "-t", IMAGE, "-")
        run(*build, stdin=_DOCKERFILE, env={**environment(), "DOCKER_BUILDKIT": "0"})
        run(*_entered("docker", "image", "prune", "--force"), env=environment())  # removes the old image
