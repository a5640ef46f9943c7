"""`make bench WHAT=scale`: the operator and kube-sync with 1,000 clusters, on a separate API server and etcd."""
