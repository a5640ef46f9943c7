"""A registry on the testbed, and a user without root who has a clone of the working tree."""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import yaml

from testbed import debian, layout, sources
from testbed.api import Testbed
from testbed.machines import daemons
from testbed.product import AGENTS_NAMESPACE, NAMESPACE, Product
from testbed.programs import packages
from testbed.programs.bins import bins
from testbed.shell import run

HOST = f"{layout.API_ADDRESS}:5000"
"""The registry's address, which this machine and the nodes can reach."""
LOGIN = f"{HOST} --username=user --password=password"
_HTPASSWD = "user:$2b$04$clwlM1vWfZOQJVErm8S4p.YLt3bJcYB3Pg7tz.baNS/pOfiwEoIIq\n"
_CONTAINERD = "/etc/containerd/config.toml"
_ACCESS = f"""
[plugins."io.containerd.grpc.v1.cri".registry.mirrors."{HOST}"]
  endpoint = ["http://{HOST}"]
[plugins."io.containerd.grpc.v1.cri".registry.configs."{HOST}".auth]
  username = "user"
  password = "password"
"""
_NOBODY = 65534
REGISTRY = f"{HOST}/some-owner/routers"
CTR_IMAGES = ("ctr", "-n", "k8s.io", "images")


@contextmanager
def registry(testbed: Testbed, folder: Path) -> Iterator[None]:
    """Run Debian's docker-registry with a login and without TLS."""
    debian.unpack(folder / "package", "docker-registry", debian.SUITE)  # an installation would start a service
    (folder / "htpasswd").write_text(_HTPASSWD)
    settings = {
        "version": "0.1",
        "http": {"addr": HOST},
        "storage": {"filesystem": {"rootdirectory": str(folder / "data")}},
        "auth": {"htpasswd": {"realm": "test", "path": str(folder / "htpasswd")}},
    }
    (folder / "config.yaml").write_text(yaml.safe_dump(settings))
    command = [str(folder / "package/usr/bin/docker-registry"), "serve", str(folder / "config.yaml")]
    daemons.start("registry", command, netns=layout.netns("ctl"))
    try:
        testbed.wait(lambda: "listening on" in daemons.log_file("registry").read_text(), 30, "the registry to listen")
        yield
    finally:
        daemons.end("registry")


@contextmanager
def pull_access(testbed: Testbed) -> Iterator[None]:
    """Let each node pull from the registry, until the block ends or the node boots."""
    original = testbed.exec("node1", "cat", _CONTAINERD)
    _configure_nodes(testbed, original + _ACCESS)
    try:
        yield
    finally:
        _configure_nodes(testbed, original)


def _configure_nodes(testbed: Testbed, config: str) -> None:
    for node in testbed.nodes:
        testbed.exec(node, "sh", "-c", f"cat >{_CONTAINERD} && systemctl restart containerd", stdin=config)


class User:
    """The user nobody, with a clone, helm, kubectl and a kubeconfig in the directory `home`."""

    def __init__(self, home: Path, kubeconfig: str) -> None:
        self.clone = home / "clone"
        sources.copy_as_repository(self.clone)
        for program in ("helm", "kubectl"):
            shutil.copy(bins() / program, home)
        (home / "kubeconfig").write_text(kubeconfig)
        run("chown", "-R", f"{_NOBODY}:{_NOBODY}", str(home))
        inherited = {name: value for name, value in os.environ.items() if not name.startswith(("XDG_", "MAKE"))}
        self._environment = inherited | {
            "HOME": str(home),
            "XDG_RUNTIME_DIR": str(home),
            "KUBECONFIG": str(home / "kubeconfig"),
            "PATH": f"{home}:/usr/bin:/bin",
            "NO_PROXY": layout.API_ADDRESS,
        }

    def run(self, script: str, *, fails: bool = False) -> str:
        """Run a script in the clone, and return its output, or its error output if it is expected to fail."""
        command = ["setpriv", f"--reuid={_NOBODY}", f"--regid={_NOBODY}", "--clear-groups", "sh", "-ec", script]
        done = subprocess.run(command, cwd=self.clone, env=self._environment, capture_output=True, text=True)
        print(f"$ {script}\n{done.stderr}")
        assert bool(done.returncode) == fails, done.stdout + done.stderr
        assert "Traceback" not in done.stderr
        return done.stderr if fails else done.stdout


@pytest.fixture(scope="module")
def user(testbed: Testbed, tmp_path_factory: pytest.TempPathFactory) -> Iterator[User]:
    """Return a user who is logged in to a running registry."""
    packages.require(["debhelper", "skopeo"])
    # Only root can enter pytest's directories
    with registry(testbed, tmp_path_factory.mktemp("registry")), tempfile.TemporaryDirectory() as home:
        user = User(Path(home), testbed.kubectl("config", "view", "--flatten"))
        user.run(f"skopeo login --tls-verify=false {LOGIN}; helm registry login --plain-http {LOGIN}")
        yield user


@pytest.fixture
def bare(testbed: Testbed) -> Iterator[Product]:
    """Return a cluster that has neither the chart nor an image from the registry."""
    product = Product(testbed)

    def clear() -> None:
        testbed.kubectl("delete", "crd", "vyosclusters.cluster.vyos.io", "--ignore-not-found")
        testbed.helm("uninstall", "vyos-cluster", f"--namespace={NAMESPACE}", "--ignore-not-found", "--no-hooks")
        testbed.kubectl("delete", "namespace", NAMESPACE, AGENTS_NAMESPACE, "--ignore-not-found", timeout_s=120)
        testbed.kubectl("label", "nodes", "--all", "cluster.vyos.io/router-")
        for node in testbed.nodes:
            testbed.exec(node, "systemctl", "start", "ssh")  # examples/vyos-manual.yaml stops it
            rows = [line.split() for line in testbed.exec(node, *CTR_IMAGES, "list").splitlines()]
            if pulled := {digest for name, _, digest, *_ in rows if name.startswith(HOST)}:
                testbed.exec(node, *CTR_IMAGES, "remove", "--sync", *(row[0] for row in rows if row[2] in pulled))

    clear()
    with pull_access(testbed), product.timeline_on_failure():
        yield product
        testbed.mend()
        clear()
