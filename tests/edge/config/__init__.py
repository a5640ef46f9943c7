"""Tests of `vyos_agent.edge.config`."""
