"""Failovers and costs at rest of a pair of routers: our daemon, keepalived and heartbeat, in the same network."""
