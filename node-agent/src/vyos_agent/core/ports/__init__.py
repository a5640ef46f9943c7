"""Whose port is broken? The members ask their neighbors (docs/protocol.md, section 33)."""
