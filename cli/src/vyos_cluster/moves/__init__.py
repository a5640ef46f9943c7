"""Moves of a group that a user requests: what came of a `force`, and the round trip of a `drill`."""
