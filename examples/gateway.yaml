# A NAT gateway with one public address, whose connections survive a failover (docs/gateway.md).
#
# eth0 is the LAN, and eth1 the uplink, on which the routers have no address of their own. Load gateway.nft on both.
# eth2 connects the routers, for example with a direct cable, and has an address on each. It works without eth2, too.
#
# Create the pre-shared secret once:
#   kubectl -n vyos-cluster create secret generic gateway-psk --from-literal=secret="$(openssl rand -base64 24)"
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata:
  name: gateway
spec:
  interfaces: [eth0, eth2]  # with two, a broken link does not cause a second owner
  keepaliveInterval: 500ms
  deadInterval: 3s
  # Optional: with the next line, a power cut costs under a second instead of 3 s. It needs eth2. In return, a pause
  # of the owner or of the network can cause a needless failover (docs/tuning.md).
  # Fast takeover is experimental (docs/stability.md).
  #fastTakeover: {timeout: 300ms}
  preSharedSecret:
    secretKeyRef: {name: gateway-psk, key: secret}
  groups:
    - name: gateway
      primary: node1
      secondaries: [node2]
      services:
        - 192.168.0.254/24/eth0
        - 203.0.113.2/30/eth1
      routes:
        - {to: 0.0.0.0/0, via: 203.0.113.1}
      checks:
        # The standby pings through the owner. Name hosts on the internet that always reply.
        - {name: internet, forwarding: {addresses: [198.51.100.1]}}
      connectionSync: {}
