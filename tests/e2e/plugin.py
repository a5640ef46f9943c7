"""Run the kubectl plugin against the testbed."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from testbed.product import Product
from testbed.programs.bins import bins

PROGRAM = Path(sys.executable).with_name("kubectl-vyos_cluster")


def run(product: Product, *words: str, kubeconfig: Path | None = None) -> subprocess.CompletedProcess[str]:
    """Run the kubectl plugin as an administrator, or with another kubeconfig."""
    return kubectl(kubeconfig or product.testbed.kubeconfig, "vyos-cluster", *words)


def kubectl(kubeconfig: Path, *words: str) -> subprocess.CompletedProcess[str]:
    path = f"{bins()}:{PROGRAM.parent}:{os.environ['PATH']}"
    env = os.environ | {"KUBECONFIG": str(kubeconfig), "PATH": path, "NO_PROXY": "*"}
    return subprocess.run(["kubectl", *words], env=env, capture_output=True, text=True, timeout=100, check=False)
