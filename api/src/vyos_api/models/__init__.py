"""The models of a VyosCluster: its spec and its status."""
