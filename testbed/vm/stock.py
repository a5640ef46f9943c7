"""Runs a command in a virtual machine with a stock Debian: its own kernel, cgroup v2, systemd and no Go.

Hardware virtualization is not used, so the machine is 10 to 20 times slower than the host. Therefore, the host prepares
its disk: with a copy of the project, Debian and Python packages, and the testbed's build results.
"""

import argparse
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from testbed import debian, sources
from testbed.containers.images import images
from testbed.containers.store import store
from testbed.paths import HERE, REPO, cache, locked
from testbed.programs import packages
from testbed.programs.bins import CHOICE, bins, etcd_program
from testbed.shell import CAGE, TestbedError, exit_code, progress, run, step
from testbed.tree import node_tree

BASE_PACKAGES = [
    *("linux-image-cloud-amd64", "systemd-sysv", "dbus", "apparmor", "ca-certificates"),
    "?priority(important)",  # what Debian's installer always installs; mmdebstrap does not split a list that starts so
]
_PREPARE = """
apt-get -q update
apt-get -qy install make python3-venv              # as README.md says
make -C /root/vyos-cluster setup
/root/vyos-cluster/testbed/testbed deps
cd /root/vyos-cluster                              # compile the modules here, which is faster than in the machine
.venv/bin/python -m pytest -q --collect-only tests/e2e/traffic/test_services.py
apt-get clean
rm -rf /root/.cache/pip /root/.cache/uv
"""
_DISK_SIZE = "16G"  # most of it is sparse
_MEMORY_MIB = 4096
_END = re.compile(r"exit code of the job: (\w+)")  # printed by job.service


def main() -> int:
    """Run the command in the machine. Return 0 if it succeeds."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name", help="name of the machine; its output is also written to build/vm-NAME.log")
    parser.add_argument("job", help="shell command to run in the copy of the project")
    arguments = parser.parse_args()
    return exit_code("vm", lambda: _run(arguments.name, arguments.job), "interrupted; the machine was removed")


def _run(name: str, job: str) -> int:
    packages.require(packages.VM)
    with locked(f"vm-stock-{name}"):
        folder = cache() / f"vm/stock-{name}"
        shutil.rmtree(folder, ignore_errors=True)  # also after a run that was killed
        folder.mkdir(parents=True, mode=0o700)
        try:
            results = [bins(), etcd_program().parent, node_tree(), images(), store()]
            with step("build the disk of the virtual machine, 2 to 5 minutes"):
                _build(folder, results, job)
            return _boot(folder, REPO / f"build/vm-{name}.log")
        finally:
            shutil.rmtree(folder)


def _build(folder: Path, results: list[Path], job: str) -> None:
    """Create `vmlinuz`, `initrd` and `disk`."""
    root = folder / "root"
    debian.bootstrap(root, BASE_PACKAGES)
    shutil.copytree(HERE / "vm/stock-files", root, dirs_exist_ok=True)
    # The machine cannot download anything, so it must select the version of Kubernetes that is copied to it
    kubernetes = shlex.quote(os.environ.get(CHOICE, ""))
    (root / "root/job").write_text(f"export {CHOICE}={kubernetes}\n{job}")
    sources.copy(root / "root/vyos-cluster")
    for result in results:
        copy = root / "root/.cache/vyos-cluster" / result.relative_to(cache())
        copy.parent.mkdir(parents=True, exist_ok=True)
        run("cp", "-al", str(result), str(copy))
    pack(root, _PREPARE)


def pack(root: Path, commands: str) -> None:
    """Run shell commands in a root file system. Then replace it with `vmlinuz`, `initrd` and `disk` beside it."""
    folder = root.parent
    run(*CAGE, str(HERE / "vm/in-chroot"), str(root), commands)
    for name, pattern in (("vmlinuz", "vmlinuz-*"), ("initrd", "initrd.img-*")):
        shutil.copy(next((root / "boot").glob(pattern)), folder / name)
    run("mke2fs", "-q", "-t", "ext4", "-E", "root_owner=0:0", "-d", str(root), str(folder / "disk"), _DISK_SIZE)
    shutil.rmtree(root)


def _boot(folder: Path, log_file: Path) -> int:
    """Boot the machine, print its output, and return 0 if the job succeeds."""
    log_file.parent.mkdir(exist_ok=True)
    progress(f"log: {log_file}; for a shell in the machine: socat - UNIX:{folder / 'shell'}")
    # With --pdeathsig, the machine ends with this process, also after kill -9
    command = ["setpriv", "--pdeathsig=KILL", "--", *_qemu(folder)]
    with (
        step("run the virtual machine, 10 to 30 minutes"),
        log_file.open("w") as log,
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True) as machine,
    ):
        assert machine.stdout is not None
        try:
            for line in machine.stdout:
                print(line, end="", flush=True)
                print(line, end="", file=log, flush=True)
                if end := _END.search(line):
                    return 0 if end[1] == "0" else 1
        finally:
            machine.kill()
    raise TestbedError("the machine ended before its job did")


def _qemu(folder: Path) -> list[str]:
    boot = [
        *("root=/dev/vda", "rw", "console=ttyS0", "quiet", "panic=-1", "mitigations=off", "systemd.hostname=debian"),
        *("systemd.show_status=0", "systemd.mask=serial-getty@ttyS0.service", "systemd.debug_shell=ttyS1"),
        "systemd.wants=job.service",
    ]
    return [
        # A processor without AVX, which is slow to emulate
        *("qemu-system-x86_64", "-accel", "tcg", "-cpu", "Westmere", "-m", str(_MEMORY_MIB)),
        # The guest's clock advances by 1 ns per instruction. Its heartbeats and timeouts therefore depend neither on
        # the speed of the emulation nor on the load of the host.
        *("-icount", "shift=0", "-rtc", "clock=vm"),
        *("-nodefaults", "-no-reboot", "-display", "none", "-device", "virtio-rng-pci"),
        *("-serial", "stdio", "-serial", f"unix:{folder / 'shell'},server=on,wait=off"),
        *("-kernel", str(folder / "vmlinuz"), "-initrd", str(folder / "initrd"), "-append", " ".join(boot)),
        *("-drive", f"file={folder / 'disk'},format=raw,if=virtio,cache=unsafe"),
    ]


if __name__ == "__main__":
    sys.exit(main())
