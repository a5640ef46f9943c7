"""The testbed: a real Kubernetes cluster whose nodes run systemd in network namespaces. See README.md."""

import sys
from pathlib import Path

# The testbed builds its networks with vyos_cluster.lab.wiring, and runs without a virtual environment
sys.path += [str(Path(__file__).resolve().parents[1] / sources) for sources in ("cli/src", "api/src")]
