"""Where a daemon runs and gets its configuration, and edits while it runs."""
