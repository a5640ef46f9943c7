"""Configuration of the daemon: `configure` requests, manifest files, and their resolution for the core."""
