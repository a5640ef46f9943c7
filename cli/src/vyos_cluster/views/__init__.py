"""Formatting of daemons' replies and of resources for the commands' output."""
