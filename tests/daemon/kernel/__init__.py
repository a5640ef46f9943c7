"""Tests of `vyos_agent.daemon.kernel`."""
