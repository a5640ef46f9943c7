"""The shared addresses and the node's own addresses."""
