"""The second table of `make matrix`: events in which the owner stays healthy (testbed/matrix/README.md)."""
