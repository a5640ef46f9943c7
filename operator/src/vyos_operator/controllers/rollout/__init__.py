"""The controller that keeps a rollout from replacing the last working member."""
