"""Fakes and helpers of the node agent's tests."""
