"""The five controllers. Each declares its watches in its constructor, plans without I/O, and writes in `reconcile`."""
