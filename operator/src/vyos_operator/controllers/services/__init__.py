"""The controller of Services of type LoadBalancer."""
