"""Conditions in the status of a VyosCluster, and what they are derived from."""
