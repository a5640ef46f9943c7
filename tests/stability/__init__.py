"""What docs/stability.md promises. Each directory has the samples of one release, and never changes."""
