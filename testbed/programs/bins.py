"""Installs Kubernetes and helm from conda-forge, and etcd from there and from Debian.

conda-forge does not have the Kubernetes of docs/gateway-kubernetes.md, so its programs are built from source.
"""

import os
import platform
import re
import shutil
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from testbed import debian
from testbed.paths import HERE, cache, digest, locked
from testbed.programs import golang, wheels
from testbed.programs.packages import can_install
from testbed.shell import TestbedError, exit_code, progress, run, step

KUBERNETES = "v1.34.3"  # the default version
OLDEST = "1.31"  # the oldest version that the chart allows, as a value of CHOICE
_GO_MODULE = HERE / "programs/kubernetes"
NEWEST: str = re.findall(r"k8s\.io/kubernetes (v\S+)", (_GO_MODULE / "go.mod").read_text())[0]
CHOICE = "TESTBED_KUBERNETES"  # environment variable that selects the version, for example 1.31 or newest
COMPONENTS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler", "kube-proxy", "kubelet")
_KUBERNETES_PROGRAMS = (*COMPONENTS, "kubectl", "kubeadm")
_OTHER_PROGRAMS = ("helm", "etcd")
_ETCD_SUITE = "trixie"  # it has etcd 3.5; Debian 12 and conda-forge have 3.4, which Kubernetes no longer supports
_HELM = "kubernetes-helm[sha256='fe3c66055645592d83f85603ad03392cb1df5fa205786f6b3dd5e8548009a899']"  # 3.19.0
_HELM_4 = "kubernetes-helm[sha256='3ffe57d53a8e727ac8c896efad0c2cd334bda2aa9d79332a0b63beccbbff693b']"  # 4.2.0
_OLD_ETCD = "etcd[sha256='0ecaf7feef2caa0eb0d9f7fb5054c40a54d269167020ec870f8697617361e8a4']"  # 3.4.16
# conda packages of each Kubernetes version; the checksum also selects the version
_PACKAGES = {
    KUBERNETES: (
        "kubernetes-server[sha256='631a0431adb3dde7c9599b4dc0f8b8b2c53d2c7bb3b1dc558f66adef0024c907']",
        "kubernetes-node[sha256='d1f62e267993e810823d9feecd9937b0295115d285a703e345630a9df4131c16']",
        "kubernetes-client[sha256='1d64241b9bc5bd6513094543b98e19ce80918b9df392cee6e001aebaafadcc8e']",
        _HELM,
    ),
    "v1.31.4": (
        "kubernetes-server[sha256='ff4ff75dcfa1b8642d89129c31eca5b10898364553d1e4a8815766a5e8a636f8']",
        "kubernetes-node[sha256='9e274292d2ea18eafc4901e1343a4efd36bb8ed441d2cdd24498a3ec4d421006']",
        "kubernetes-client[sha256='88cc0f8eec6115f9139d5d30ebad3f3e1c67480bb327ace3e45e1853258b5a56']",
        _HELM,
    ),
}


def version() -> str:
    """Return the version of Kubernetes, which TESTBED_KUBERNETES selects."""
    wanted = os.environ.get(CHOICE)
    if not wanted:
        return KUBERNETES
    known = {release.removeprefix("v").rpartition(".")[0]: release for release in _PACKAGES} | {"newest": NEWEST}
    if wanted not in known:
        raise TestbedError(f"{CHOICE}={wanted!r}: not available; use one of {', '.join(known)}")
    return known[wanted]


def bins() -> Path:
    """Return the directory with all programs. Missing programs are installed first, which takes half a minute."""
    if version() in _PACKAGES:
        return _from_conda(version())
    key = digest(_HELM, _OLD_ETCD, (_GO_MODULE / "go.sum").read_text())
    return _cached(f"{NEWEST}-{key}", _build_newest)


def helm_4() -> Path:
    """Return a directory with only Helm 4. `bins` has Helm 3."""
    return _cached(f"helm-{digest(_HELM_4)}", lambda folder: _install(folder, (_HELM_4,)))


def etcd_program() -> Path:
    """Return Debian's etcd for root on Debian, or else the older one of `bins`, which the lab always uses."""
    if can_install() and shutil.which("mmdebstrap"):
        return _cached(f"etcd-{_ETCD_SUITE}", _unpack_etcd) / "etcd"
    return bins() / "etcd"


def _cached(name: str, install: Callable[[Path], None]) -> Path:
    """Return a directory of the cache. If it is missing, `install` creates it as bin in a temporary directory."""
    out = cache() / "bin" / name
    if out.exists():
        return out
    with locked(f"bins-{name}"):
        if not out.exists():
            out.parent.mkdir(exist_ok=True)
            for abandoned in out.parent.glob(f".new-{name}-*"):  # by a process that was killed
                shutil.rmtree(abandoned, ignore_errors=True)
            with tempfile.TemporaryDirectory(dir=out.parent, prefix=f".new-{name}-") as folder:
                install(Path(folder))
                Path(folder, "bin").rename(out)  # atomic: the directory is complete or does not exist
    return out


def _from_conda(release: str) -> Path:
    packages = (*_PACKAGES[release], _OLD_ETCD)
    return _cached(f"{release}-{digest(*packages)}", lambda folder: _install(folder, packages))


def _build_newest(folder: Path) -> None:
    """Fill the subdirectory bin with the newest Kubernetes, and with helm and etcd of the default version."""
    others = _from_conda(KUBERNETES)
    progress(f"building Kubernetes {NEWEST} from source; this takes half an hour of CPU time, once per machine")
    out = folder / "bin"
    out.mkdir()
    for program in _OTHER_PROGRAMS:
        (out / program).hardlink_to(others / program)
    # Without these, the programs report v0.0.0, which the chart rejects
    major, minor, _ = NEWEST.removeprefix("v").split(".")
    variables = {"gitVersion": NEWEST, "gitMajor": major, "gitMinor": minor}
    flags = " ".join(f"-X k8s.io/component-base/version.{name}={value}" for name, value in variables.items())
    # Static programs run on the nodes' Debian as well as on this machine
    env = {**os.environ, "CGO_ENABLED": "0"}
    for program in _KUBERNETES_PROGRAMS:
        golang.build(_GO_MODULE, f"k8s.io/kubernetes/cmd/{program}", flags, out / program, env)


def _unpack_etcd(folder: Path) -> None:
    with step("install etcd"):
        debian.unpack(folder / "root", "etcd-server", _ETCD_SUITE)
    (folder / "bin").mkdir()
    (folder / "root/usr/bin/etcd").rename(folder / "bin/etcd")


def _install(folder: Path, packages: tuple[str, ...]) -> None:
    """Install the programs of conda packages in the subdirectory bin."""
    if platform.machine() != "x86_64":
        raise TestbedError(f"this machine is {platform.machine()}; the testbed needs x86_64")
    with (
        step(f"install Kubernetes and helm in {cache()}"),
        wheels.installed(HERE / "rattler.lock", folder) as environment,
    ):
        # -P: this directory's modules must not hide those of a library
        run(str(environment / "bin/python"), "-P", str(HERE / "programs/conda.py"), str(folder), *packages)
    for program in (folder / "bin").iterdir():
        if program.name not in (*_KUBERNETES_PROGRAMS, *_OTHER_PROGRAMS):
            program.unlink()


def _main() -> None:
    print(bins())


if __name__ == "__main__":
    sys.exit(exit_code("bins", _main, "interrupted"))
