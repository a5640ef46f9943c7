"""The testbed's nodes, networks and processes."""
