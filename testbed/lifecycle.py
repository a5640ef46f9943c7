"""Starts and removes the testbed, and reports its state."""

import contextlib
import re
import shutil
import signal
import time
from pathlib import Path

from testbed import layout, requirements
from testbed.apiserver import ApiServer, controllers_work
from testbed.containers import store
from testbed.containers.images import images as project_images
from testbed.control_plane import controlplane
from testbed.control_plane.pki import Pki, control_plane_pki
from testbed.layout import NODES, netns
from testbed.machines import cgroups, daemons, network, nodes, seed
from testbed.paths import STATE, cache, locked
from testbed.programs import packages
from testbed.programs.bins import bins, etcd_program
from testbed.shell import TestbedError, in_parallel, progress, run, wait
from testbed.tree import node_tree

KUBECONFIG = STATE / "pki" / "root.conf"
NODE_GRACE_S = 20  # Kubernetes' default is 50 s; a shorter time makes tests faster
STAGE_S = 90.0  # timeout for each stage of `up`, more than five times the usual duration
ETCD_DISK = "etcd-disk"
CONTROLLERS = ("kube-controller-manager", "kube-scheduler")
ETCD_PORTS = (2379, 2380)
# The kernel counts inotify instances per user, and root on every node is the same user as root on the machine. The
# default limit of 128 is too low for several systemds.
_INOTIFY = Path("/proc/sys/fs/inotify/max_user_instances")
_INOTIFY_INSTANCES = "1024"
_INOTIFY_BEFORE = STATE.with_name("vc-inotify")  # the previous limit, shared by all testbeds


def is_up() -> bool:
    """Return True if any part of a testbed exists."""
    return bool(network.leftovers() or cgroups.members("."))


def traces() -> list[str]:
    """Return everything on this machine that belongs to a testbed. After `down`, the list is empty."""
    remains = [f"network: {name}" for name in network.leftovers()]
    remains += [f"cgroup: {path}" for path in cgroups.leftovers()]
    places = (str(STATE), str(nodes.disks()), f"/run/netns/{netns('')}")
    remains += [f"mount: {mount}" for mount in _mounts() if any(place in mount for place in places)]
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):  # the process has ended in the meantime
            line = (process / "cmdline").read_bytes().replace(b"\0", b" ").decode(errors="replace")
            if str(STATE) in line or cgroups.GROUP in (process / "cgroup").read_text():
                remains.append(f"process: {process.name} {line}")
    return remains + ([f"folder: {STATE}"] if STATE.exists() else [])


def build_mounts() -> list[str]:
    """Return the mount points in the cache, except the nodes' disks. There are none unless a build is running."""
    pattern = rf"{re.escape(str(cache()))}/(?![^/]*{nodes.DISKS_SUFFIX}/)"
    points = (mount.split()[1].replace(r"\040", " ") for mount in _mounts())
    return [point for point in points if re.match(pattern, point)]


def _mounts() -> list[str]:
    return Path("/proc/self/mounts").read_text().splitlines()


def check() -> None:
    """Raise TestbedError if the testbed cannot run on this machine. The message says how to fix it."""
    if reason := requirements.lacks_testbed():
        raise TestbedError(f"the testbed cannot run: {reason}")
    packages.require(packages.DEMO)


def build() -> Path:
    """Build everything that `up` needs, unless it is in the cache. Return the containerd store with the images."""
    check()
    in_parallel(bins, etcd_program, project_images, node_tree)  # each often waits for downloads or uses only one CPU
    return store.store()


def up() -> None:
    """Start the testbed, with images loaded and all nodes Ready. After a failure, remove what was started."""
    check()
    if is_up():
        raise TestbedError("a testbed is already running, or was not removed; run `testbed/testbed down` first")
    images = build()
    start = time.monotonic()
    try:
        _up(images, start)
    except BaseException:
        kept = cache() / f"{layout.PREFIX}-log-of-last-failure"
        shutil.rmtree(kept, ignore_errors=True)
        if (STATE / "log").exists():
            shutil.copytree(STATE / "log", kept)
            progress(f"the testbed did not start; the logs are in {kept}")
        down()
        raise


def start_networks() -> None:
    """Start a testbed that has only its LANs and the client. `down` removes it."""
    shutil.rmtree(STATE, ignore_errors=True)
    STATE.mkdir(parents=True, mode=0o700)
    _raise_inotify_limit()
    if not network.BRIDGE_NETFILTER.exists():  # a module in Debian's kernel; the nodes' kube-proxy needs it
        run("modprobe", "br_netfilter")
    network.up()


def create_pki() -> Pki:
    """Create the certificates of the control plane, and KUBECONFIG."""
    names = [f"IP:{a}" for a in (layout.CTL_ADDRESS, layout.API_ADDRESS, controlplane.SERVICE_API, "127.0.0.1")]
    url = f"https://127.0.0.1:{layout.API_PORT}"
    pki = control_plane_pki(STATE / "pki", names=(*names, "DNS:localhost", *controlplane.API_NAMES), url=url)
    pki.kubeconfig("root", layout.API_URL, "admin")
    return pki


def _up(images: Path, start: float) -> None:
    def lap(what: str) -> None:
        progress(f"{time.monotonic() - start:5.1f} s  {what}")

    start_networks()
    lap("networks")
    seed.make_identities(create_pki())
    lap("certificates")
    for node in NODES:
        nodes.new_disk(node, images)
    lap("disks")
    start_etcd()
    start_api_server()
    for node in NODES:
        nodes.power_on(node)
    lap("processes started")
    api = api_server()
    wait(api.ready, STAGE_S, f"/readyz of the API server (logs: {STATE / 'log'})")
    lap("API server ready")
    _start_controllers()
    wait(lambda: controllers_work(api), STAGE_S, "the default ServiceAccount", every_s=0.2)
    lap("controllers work")
    for node in NODES:
        wait(lambda node=node: ready(node) or _gave_up(node), STAGE_S, f"{node} to be Ready", every_s=0.2)  # type: ignore[misc]
    lap("all nodes Ready")


def down() -> None:
    """Stop and remove everything that belongs to the testbed. Does nothing if there is no testbed."""
    # Block signals: a second Ctrl-C must not interrupt this cleanup, which takes a second or two.
    impatience = {signal.SIGINT, signal.SIGTERM, signal.SIGHUP}
    signal.pthread_sigmask(signal.SIG_BLOCK, impatience)
    try:
        cgroups.remove_all()  # these cgroups contain all processes of the testbed
        network.down()
        for node in NODES:
            nodes.wipe(node)
        shutil.rmtree(STATE, ignore_errors=True)
        _restore_inotify_limit()
    finally:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, impatience)


def _raise_inotify_limit() -> None:
    with locked("inotify"):
        before = _INOTIFY.read_text()
        if int(before) < int(_INOTIFY_INSTANCES):
            _INOTIFY_BEFORE.write_text(before)
            _INOTIFY.write_text(_INOTIFY_INSTANCES)


def _restore_inotify_limit() -> None:
    """Restore the limit after the last testbed, unless the administrator has changed it."""
    with locked("inotify"):
        if _INOTIFY_BEFORE.exists() and not any(STATE.parent.glob("vc*-testbed")):
            if _INOTIFY.read_text().strip() == _INOTIFY_INSTANCES:
                _INOTIFY.write_text(_INOTIFY_BEFORE.read_text())
            _INOTIFY_BEFORE.unlink()


def api_server() -> ApiServer:
    """Return an object for access to the testbed's API server from the root namespace."""
    if not KUBECONFIG.exists():
        raise TestbedError("the testbed is not running; start it with `testbed/testbed up`")
    return ApiServer(layout.API_URL, Pki(STATE / "pki"), kubeconfig=KUBECONFIG, logs=STATE / "log")


def start_etcd() -> None:
    """Start etcd, if it is not running."""
    # The data is on a tmpfs, for speed. The tmpfs is in a separate mount namespace, so that the machine's mount table
    # does not change. An idle process keeps this namespace alive, so that a restarted etcd finds its data.
    folder = STATE / "etcd"
    folder.mkdir(exist_ok=True)
    kept = folder / "kept"
    script = 'mount -t tmpfs -o size=512m etcd "$0" && touch "$1" && exec sleep infinity'
    alone = ["unshare", "--mount", "--propagation=private", "sh", "-c", script, str(folder), str(kept)]
    daemons.start(ETCD_DISK, alone)
    mounts = Path(f"/proc/{daemons.pid(ETCD_DISK)}")
    wait((mounts / "root" / kept.relative_to("/")).exists, 10, "etcd's disk")
    etcd = controlplane.etcd(folder / "data", *ETCD_PORTS)
    inside = ["nsenter", f"--mount={mounts / 'ns/mnt'}", "--"]
    daemons.start("etcd", [*inside, str(etcd_program()), *etcd[1:]], netns=netns("ctl"))


def start_api_server() -> None:
    """Start the API server, if it is not running."""
    _start("kube-apiserver", api_server_command())


def api_server_command() -> list[str]:
    """Return the command line of the API server, which runs on the machine ctl."""
    places = {"bind": "0.0.0.0", "advertise": layout.CTL_ADDRESS}
    return controlplane.kube_apiserver(Pki(STATE / "pki"), etcd_port=ETCD_PORTS[0], port=layout.API_PORT, **places)


def _start_controllers() -> None:
    pki = Pki(STATE / "pki")
    # The chart's policy for rollouts recognizes the controller by its user name
    manager = api_server().kubeconfig_as("system:kube-controller-manager", "system:masters")
    _start("kube-controller-manager", controlplane.kube_controller_manager(pki, manager, grace_s=NODE_GRACE_S))
    _start("kube-scheduler", controlplane.kube_scheduler(pki.conf("admin")))


def restart_controller_manager() -> None:
    """Let the garbage collector learn of new CRDs now. It looks for them only every 30 s, and until then deletes no
    objects that their resources own."""
    daemons.end("kube-controller-manager")
    _start_controllers()


def renew_clients() -> None:
    """Restart the controllers and kubelets that are older than the API server.

    Their caches can be outdated for up to a minute after an outage. Until then, the controllers delete no dependents,
    and a kubelet does not notice that its node was marked as not ready.
    """
    born = daemons.started_ticks("kube-apiserver")
    outdated = [name for name in CONTROLLERS if daemons.alive(name) and daemons.started_ticks(name) < born]
    for name in outdated:
        daemons.end(name)
    _start_controllers()
    restarted = [node for node in NODES if outdated and daemons.started_ticks(f"power-{node}") < born]
    for node in restarted:
        nodes.execute(node, "systemctl", "restart", "kubelet")
    wait(lambda: all(map(_serves_pods, restarted)), 60, "the restarted kubelets to know their pods", every_s=0.2)


def _serves_pods(node: str) -> bool:
    """Return True if the kubelet answers and knows all pods of its node, as `kubectl logs` and `exec` require."""
    with contextlib.suppress(TestbedError):
        known = {pod["metadata"]["uid"] for pod in api_server().get(f"/api/v1/nodes/{node}/proxy/pods")["items"] or ()}
        pods = api_server().get("/api/v1/pods", fieldSelector=f"spec.nodeName={node}")["items"]
        return all(pod["metadata"]["uid"] in known for pod in pods)
    return False


def revive_api_server() -> None:
    """Restart the API server and etcd, if they hang or have stopped."""
    start_etcd()
    daemons.send("etcd", signal.SIGCONT)
    if daemons.alive("kube-apiserver"):
        daemons.send("kube-apiserver", signal.SIGCONT)
    start_api_server()


def ready(node: str) -> bool:
    """Return True if the node has been Ready since its last boot. The status of an earlier boot does not count."""
    with contextlib.suppress(TestbedError):
        status = api_server().get(f"/api/v1/nodes/{node}")["status"]
        states = {condition["type"]: condition["status"] for condition in status.get("conditions", ())}
        return status["nodeInfo"]["bootID"] == nodes.boot_id(node) and states.get("Ready") == "True"
    return False


def _start(name: str, command: list[str]) -> None:
    daemons.start(name, [str(bins() / command[0]), *command[1:]], netns=netns("ctl"))


def _gave_up(node: str) -> bool:
    if daemons.alive(f"power-{node}"):
        return False
    log = daemons.log_file(f"power-{node}").read_text(errors="replace")
    raise TestbedError(f"{node} ended while booting:\n{log[-2000:]}")
