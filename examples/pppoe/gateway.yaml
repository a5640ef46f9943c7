# A NAT gateway whose owner dials the provider with PPPoE (docs/uplinks.md).
# The field uplinks is experimental (docs/stability.md).
# In Kubernetes, it needs the chart value agents.hostServices.enabled=true (docs/host-services.md).
#
# eth0 is the LAN, eth1 leads to the modem, and eth2 connects the routers. Install the other files on both routers.
#
# Create the pre-shared secret once:
#   kubectl -n vyos-cluster create secret generic gateway-psk --from-literal=secret="$(openssl rand -base64 24)"
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata:
  name: gateway
spec:
  interfaces: [eth0, eth2]
  keepaliveInterval: 500ms
  deadInterval: 3s
  preSharedSecret:
    secretKeyRef: {name: gateway-psk, key: secret}
  groups:
    - name: gateway
      primary: node1
      secondaries: [node2]
      services: [192.168.0.254/24/eth0, wan-pppoe]
      uplinks: [ppp0]
      routes:
        # This applies while the owner dials. A connection that began on another default route would stay without NAT.
        - {to: 0.0.0.0/0, type: blackhole, metric: 500}
      checks:
        # Add onFailure: Release if the provider permits only one session (docs/uplinks.md).
        - {name: modem, link: {interface: eth1}}
        # The standby pings through the owner. Name hosts on the internet that always reply.
        - {name: internet, forwarding: {addresses: [198.51.100.1]}}
      connectionSync: {}
