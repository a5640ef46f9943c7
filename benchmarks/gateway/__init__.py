"""Connections through a NAT gateway pair: how many survive a failover, and what copying them costs."""
