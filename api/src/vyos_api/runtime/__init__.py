"""What all processes need: settings from the environment, log format and backoff."""
