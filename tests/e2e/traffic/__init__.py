"""The traffic of a gateway, of pods and of Services."""
