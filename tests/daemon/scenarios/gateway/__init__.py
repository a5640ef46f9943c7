"""Routers with NAT, a firewall and connection sync, judged by a client."""
