"""Tests of `vyos_agent.edge.transport`."""
