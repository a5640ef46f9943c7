"""Tests of `vyos_agent.edge.host`."""
