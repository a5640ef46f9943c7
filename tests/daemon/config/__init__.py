"""Tests of `vyos_agent.daemon.config`."""
