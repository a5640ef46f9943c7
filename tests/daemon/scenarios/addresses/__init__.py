"""Shared addresses on each kind of interface, and what other hosts and programs notice of them."""
