"""A manifest for daemons on a LAN that read their configuration from a file."""

from __future__ import annotations

from daemon.support.lan_pair import SHARED, D, K

GATEWAY = "192.168.0.1"
MANIFEST = f"""
apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {{name: edge}}
spec:
  interfaces: [eth0]
  keepaliveInterval: {K}
  deadInterval: {D}
  monitorDeadInterval: 29s
  initDeadInterval: {D}
  fence: None
  preSharedSecret: {{value: S3cr#t}}
  groups:
    - name: cluster
      primary: r1
      secondaries: [r2]
      monitors: [{GATEWAY}]
      services: [{SHARED}/24/eth0]
"""
