"""Heartbeat transport: multicast and unicast sockets, received datagrams, link state."""
