"""The parts of a cluster that follow this member's role in its groups."""
