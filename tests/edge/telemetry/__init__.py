"""Tests of `vyos_agent.edge.telemetry`."""
