"""Mutants of the product: each removes one safeguard, and a named test must then fail."""
