"""The programs that `helm test` and `helm uninstall` run."""
