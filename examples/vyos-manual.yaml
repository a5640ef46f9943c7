# The example from the VyOS documentation, as a VyosCluster. This is the VyOS configuration:
#
#   cluster {
#       dead-interval 20000
#       group cluster {
#           auto-failback false
#           primary node1
#           secondary node2
#           service ssh
#           service 192.168.0.123/24/eth0
#       }
#       interface eth0
#       keepalive-interval 5000
#       monitor-dead-interval 20000
#       pre-shared-secret S3cr#t
#   }
#
# WARNING: only the owner runs ssh, so you cannot log in to the other node. Deleting the cluster starts ssh there again.
# Delete it before `helm uninstall`, or ssh stays stopped on both. On Ubuntu, list ssh.socket before ssh.
#
# kubectl apply -f examples/vyos-manual.yaml  # ssh needs the chart value agents.hostServices.enabled=true
apiVersion: v1
kind: Secret
metadata:
  name: vyos-manual-psk  # not edge-psk, so that this published secret cannot overwrite yours
  namespace: vyos-cluster  # the namespace of the Helm release: only the operator reads it, not the agents
stringData:
  secret: "S3cr#t"
---
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata:
  name: edge
spec:
  interfaces: [eth0]
  keepaliveInterval: 5000  # a number without a unit is milliseconds: the same as 5s
  deadInterval: 20000
  monitorDeadInterval: 20000
  preSharedSecret:
    secretKeyRef: {name: vyos-manual-psk, key: secret}
  groups:
    - name: cluster
      primary: node1
      secondaries: [node2]
      autoFailback: false
      services:
        - ssh                    # a systemd unit: runs on the owner, and is stopped on all other members
        - 192.168.0.123/24/eth0
