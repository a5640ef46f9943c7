"""The summary and the verdict of a group, which the command line prints and the daemon passes to a hook."""
