"""Checks of the spec of a VyosCluster, also against nodes and other VyosClusters."""
