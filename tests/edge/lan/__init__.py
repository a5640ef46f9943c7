"""Tests of `vyos_agent.edge.lan`."""
