"""What the Debian package needs for Prometheus, besides the exporter's unit and user in `debian/`."""

import yaml

from testbed.paths import REPO
from vyos_agent import exporter

DAEMON_OPTIONS = (f"--metrics-socket={exporter.SOCKET}", "--metrics-group=vyos-cluster-exporter")
ALERTS = "usr/share/vyos-cluster/alerts.yaml"


def alerts() -> str:
    """Return the chart's alert rules without those about the operator, whose absence would fire one for ever."""
    (group,) = yaml.safe_load((REPO / "charts/vyos-cluster/alerts.yaml").read_text())["groups"]
    group["rules"] = [rule for rule in group["rules"] if "vyos_cluster_operator_" not in rule["expr"]]
    return yaml.safe_dump({"groups": [group]}, sort_keys=False, width=120)
