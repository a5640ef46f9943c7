"""The agent's interfaces: its configuration files and its control socket."""
