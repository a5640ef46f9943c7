"""The heartbeat daemon's I/O and timers. `vyos_agent.core` decides who owns a group."""
