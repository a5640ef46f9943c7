"""Tests of `vyos_agent.daemon.telemetry`."""
