"""Reports, explanations, history and metrics for the control socket."""
