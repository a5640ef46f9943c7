"""The kinds of faults, and the driver that applies them."""
