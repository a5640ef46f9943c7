# A kind cluster with three nodes for VyosCluster. It needs Docker and a current kind, whose version selects that of
# Kubernetes:
#
#   kind create cluster --config kind-config.yaml
#   docker build -f operator/Dockerfile   -t localhost/vyos-cluster-operator:0.11.2 .
#   docker build -f node-agent/Dockerfile -t localhost/vyos-cluster-agent:0.11.2 .
#   kind load docker-image localhost/vyos-cluster-operator:0.11.2 localhost/vyos-cluster-agent:0.11.2
#   kubectl label nodes kind-worker kind-worker2 cluster.vyos.io/router=true
#   helm install vyos-cluster charts/vyos-cluster --namespace vyos-cluster --create-namespace --values examples/values.yaml
#
# The nodes are kind-control-plane, kind-worker and kind-worker2. Use eth0 for their heartbeats and addresses: Docker's
# bridge connects it, and forwards multicast. Choose an address in Docker's network: `docker network inspect kind`.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
nodes:
  - role: control-plane
  - role: worker
  - role: worker
