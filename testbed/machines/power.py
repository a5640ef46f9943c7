"""A node's power supply: `python3 -m testbed.machines.power node1` boots the node, and boots it again after a reboot.

    power.py -> unshare (dies with power.py: pdeathsig) -> systemd = PID 1 (dies with unshare: --kill-child)

Killing this process is therefore a power cut: all processes of the node die with it. systemd does not run in
systemd-nspawn, because nspawn restricts devices, capabilities and cgroups that containerd, runc and kubelet need.
"""

import os
import signal
import subprocess
import sys

from testbed.layout import netns
from testbed.machines import cgroups, network
from testbed.paths import HERE
from testbed.shell import progress

# reboot(2) in a PID namespace makes the kernel kill its PID 1 with SIGHUP (restart) or SIGINT (power off), and unshare
# then dies from the same signal.
_RESTART = -signal.SIGHUP


def boot_command(namespace: str, cgroup: str) -> list[str]:
    """Return the command line that runs node-init. The machine ends with the thread that starts it."""
    namespaces = "--mount --uts --ipc --pid --fork --kill-child=KILL --propagation private --mount-proc"
    # Only PID 1 enters the cgroup: it becomes the root of the node's cgroups, in which systemd must be alone (v2)
    script = f"{cgroups.enter_script(cgroup)}; exec unshare --cgroup {HERE / 'node-init'}"
    boot = ["unshare", *namespaces.split(), "--", "sh", "-c", script]
    return ["setpriv", "--pdeathsig=KILL", "--", *network.inside(namespace, *boot)]


def supply(node: str, environment: dict[str, str]) -> None:
    """Run the node until it powers itself off."""
    cable = network.cable_bare if environment["BARE"] else network.cable
    while True:
        cable(node)
        cgroups.make(node)
        code = subprocess.run(boot_command(netns(node), node), env=environment).returncode
        progress(f"{node} ended with code {code}")
        network.uncable(node)
        cgroups.end(node)
        if code != _RESTART:
            return


if __name__ == "__main__":
    supply(sys.argv[1], dict(os.environ))
