"""Other programs on the node: host services, hooks, and the sync process."""
