"""Tests of `vyos_agent.daemon.host`."""
