# One source address for the connections of all pods to a partner's network (docs/kubernetes-services.md).
#
# All nodes are on 192.168.0.0/24, and route 198.51.100.0/24 via the shared address. Load egress.nft on both members.
#
# Create the pre-shared secret once:
#   kubectl -n vyos-cluster create secret generic egress-psk --from-literal=secret="$(openssl rand -base64 24)"
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata:
  name: egress
spec:
  interfaces: [eth0]
  keepaliveInterval: 500ms
  deadInterval: 3s
  preSharedSecret:
    secretKeyRef: {name: egress-psk, key: secret}
  groups:
    - name: egress
      primary: node1
      secondaries: [node2]
      services:
        - 192.168.0.200/24/eth0
      routes:
        - {to: 198.51.100.0/24, via: 192.168.0.2}  # the router that really leads to the partner
      checks:
        # The standby pings through the owner. Remove this check if no host of the partner replies.
        - {name: partner, forwarding: {addresses: [198.51.100.1]}}
      connectionSync: {}
