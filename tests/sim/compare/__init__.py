"""`make compare`: the same random scenarios on two commits, judged by what a client gets (docs/testing.md)."""
