"""Uplinks that only the owner brings up: their model, and the search for clients that stay offline."""
