"""Routes, policy rules and neighbors."""
