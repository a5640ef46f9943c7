apiVersion: v2
name: vyos-cluster
description: A failover daemon and Kubernetes operator for Linux routers and servers; not made by VyOS
type: application
# Both are the version of the Python package (api/src/vyos_api/__init__.py): chart, images and API are released together.
version: 0.11.2
appVersion: 0.11.2
# CEL's isIP, ip and cidr cannot be used in a new CRD before 1.31.
kubeVersion: ">=1.31.0-0"
annotations: {artifacthub.io/license: Apache-2.0}
keywords: [vyos, cluster, high-availability, heartbeat, virtual-ip, router]
