"""The facts of a run, and the invariants that they must satisfy."""
