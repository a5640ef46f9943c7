# Like vyos-manual.yaml, but with short intervals, to watch a failover: the address moves within 3 s after its owner is lost.
#
# In production, use longer intervals, as in vyos-manual.yaml.
#
# Create the pre-shared secret once:
#   kubectl -n vyos-cluster create secret generic edge-psk --from-literal=secret="$(openssl rand -base64 24)"
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata:
  name: edge
spec:
  interfaces: [eth0]
  keepaliveInterval: 200ms
  deadInterval: 3s
  monitorDeadInterval: 3s
  initDeadInterval: 5s
  preSharedSecret:
    secretKeyRef: {name: edge-psk, key: secret}
  groups:
    - name: cluster
      primary: node1
      secondaries: [node2]
      autoFailback: false
      services:
        - 192.168.0.123/24/eth0
