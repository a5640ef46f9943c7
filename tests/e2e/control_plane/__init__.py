"""The status and remote control through Kubernetes, and the routers when the control plane fails."""
