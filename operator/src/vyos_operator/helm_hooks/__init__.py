"""The checks that `helm test` runs."""
