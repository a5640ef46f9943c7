"""Addresses, hooks and host services move when a node or its agent fails, or is taken out of service."""
