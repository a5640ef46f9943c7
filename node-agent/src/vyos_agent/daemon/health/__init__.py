"""Monitors and health checks."""
