"""The lab of `make demo`: the networks and the control plane of the testbed, without root, images or kubelets."""
