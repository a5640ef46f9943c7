"""Tests of the core against the rules of docs/protocol.md, with one node or one cluster at a time."""
