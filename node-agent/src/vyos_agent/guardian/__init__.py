"""The process that releases the addresses if the daemon dies or hangs, and what it shares with the daemon."""
