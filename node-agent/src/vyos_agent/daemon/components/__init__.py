"""The parts of a running cluster that carry out the core's decisions: addresses, hooks, host services and so on."""
