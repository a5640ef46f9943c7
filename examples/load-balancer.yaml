# A Service of type LoadBalancer on a shared address (docs/kubernetes-services.md).
# Such Services are experimental (docs/stability.md).
#
# Install the chart with --set operator.services.enabled=true. The pods have the label app: web, and listen on 8080.
#
# Create the pre-shared secret once:
#   kubectl -n vyos-cluster create secret generic services-psk --from-literal=secret="$(openssl rand -base64 24)"
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata:
  name: services
spec:
  interfaces: [eth0, eth1]  # with two, a broken link does not cause a second owner
  keepaliveInterval: 500ms
  deadInterval: 3s
  preSharedSecret:
    secretKeyRef: {name: services-psk, key: secret}
  groups:
    - name: public
      primary: node1
      secondaries: [node2]
      services:
        - 192.168.0.100/24/eth0
      namespaceSelector:  # whose Services may use this group
        matchLabels: {kubernetes.io/metadata.name: default}
---
apiVersion: v1
kind: Service
metadata:
  name: web
  namespace: default
  annotations:
    cluster.vyos.io/group: services/public
spec:
  type: LoadBalancer
  loadBalancerClass: cluster.vyos.io/vyoscluster
  allocateLoadBalancerNodePorts: false
  selector: {app: web}
  ports:
    - {port: 80, targetPort: 8080}
