"""What all processes need: settings from the environment, log format, backoff and the times of Kubernetes."""
