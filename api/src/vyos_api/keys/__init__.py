"""Derivation and encryption of the heartbeat keys."""
