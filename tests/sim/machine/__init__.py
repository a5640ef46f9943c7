"""One simulated machine and its daemon."""
