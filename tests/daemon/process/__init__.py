"""Tests of `vyos_agent.daemon.process`."""
