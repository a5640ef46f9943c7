"""Routers without Kubernetes: real daemons in network namespaces."""
