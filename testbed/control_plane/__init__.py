"""Command lines and certificates of the Kubernetes control plane."""
