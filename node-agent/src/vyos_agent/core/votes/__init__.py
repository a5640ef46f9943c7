"""Votes: how a group has at most one owner, even in a partition (docs/protocol.md, section 26)."""
