"""Tests of `vyos_agent.daemon.lan`."""
