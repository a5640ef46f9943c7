"""The machine, the network, the client and the faults around the measured systems."""
