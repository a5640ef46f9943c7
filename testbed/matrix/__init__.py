"""`make matrix`: every fault of a router pair, judged by its clients (README.md in this directory)."""
