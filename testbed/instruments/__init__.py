"""Tools with which tests cause faults and observe the network."""
