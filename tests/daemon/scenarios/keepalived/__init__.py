"""keepalived and the cluster that `vyos-cluster convert` makes of it, under the same faults."""
