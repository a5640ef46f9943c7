"""Which member owns a group after a start, a fault or a shutdown."""
