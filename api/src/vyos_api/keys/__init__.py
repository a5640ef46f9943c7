"""The heartbeat keys: their file, their derivation and their encryption."""
