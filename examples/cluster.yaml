# The example from the VyOS manual, with shorter intervals and without ssh: two nodes share one address.
# Replace the node names, the interface and the address, which must be unused and in the subnet of that interface.
# If the interface has a different name on each node, give it a common altname (docs/platforms.md#interfaces).
# Create the Secret once:
#   kubectl -n vyos-cluster create secret generic edge-psk --from-literal=secret="$(openssl rand -base64 24)"
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {name: edge}
spec:
  deadInterval: 3s
  groups:
    - name: cluster
      autoFailback: false
      primary: node1
      secondaries: [node2]
      services: [192.168.0.123/24/eth0]
  interfaces: [eth0]
  keepaliveInterval: 500ms
  preSharedSecret:
    secretKeyRef: {name: edge-psk, key: secret}
