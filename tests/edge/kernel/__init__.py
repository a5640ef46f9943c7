"""Tests of `vyos_agent.edge.kernel`."""
