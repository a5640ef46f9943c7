"""Tests of `vyos_agent.daemon.transport`."""
