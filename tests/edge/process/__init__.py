"""Tests of `vyos_agent.edge.process`."""
