"""The daemon's metrics for Prometheus, which both kube-sync and `vyos_agent.exporter` serve."""
