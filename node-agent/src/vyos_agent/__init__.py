"""The agent: the heartbeat daemon, its sync process, and kube-sync."""
