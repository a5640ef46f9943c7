"""ARP and NDP on the LAN: announcements, and probes for conflicts."""
