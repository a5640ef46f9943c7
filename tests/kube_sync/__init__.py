"""Tests of kube-sync, with fakes of the daemon and of the API server."""
