"""Heartbeats on links that lose or flood them, and between different releases."""
