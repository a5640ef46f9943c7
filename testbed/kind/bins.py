"""Builds kind, CoreDNS and the etcd that kubeadm expects from Go modules, with the versions in go.mod and go.sum."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

from testbed.paths import cache, digest, locked
from testbed.programs import golang
from testbed.shell import progress

HERE = Path(__file__).resolve().parent
PROGRAMS = {"kind": "sigs.k8s.io/kind", "coredns": ".", "etcd": "."}
"""Package of each program in the Go module src/PROGRAM."""


def kind_bins() -> Path:
    """Return the directory with the programs. If they are missing, build them first, which takes some minutes."""
    out = cache() / "kind" / f"bin-{digest(HERE / 'src', str(PROGRAMS))}"
    with locked("kind-bins"):
        if not out.exists():
            progress("building kind, CoreDNS and etcd from source; this takes some minutes, once per machine")
            out.parent.mkdir(exist_ok=True)
            with tempfile.TemporaryDirectory(dir=out.parent, prefix=".building-") as work:
                _build(Path(work) / "bin")
                (Path(work) / "bin").rename(out)  # atomic: the directory is complete or does not exist
    return out


def _build(out: Path) -> None:
    env = {**os.environ, "CGO_ENABLED": "0"}  # static, because they run with other libraries than this machine's
    for program, package in PROGRAMS.items():
        golang.build(HERE / "src" / program, package, "", out / program, env)
