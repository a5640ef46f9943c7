"""A manifest without findings, and a function that runs `vyos-cluster lint`."""

from __future__ import annotations

from typer.testing import CliRunner, Result

from vyos_cluster.__main__ import app

SECRET = """apiVersion: v1
kind: Secret
metadata: {name: edge-psk, namespace: vyos-cluster}
stringData: {secret: "S3cr#t-of-the-test"}
---
"""
CLUSTER = """apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata: {name: edge}
spec:
  interfaces: [eth0, eth1]
  keepaliveInterval: 1s
  deadInterval: 6s
  preSharedSecret:
    secretKeyRef: {name: edge-psk, key: secret}
  groups:
    - name: g
      primary: node1
      secondaries: [node2, node3]
      services:
        - 192.168.0.123/24/eth0
        - fe80::1/64/eth0
"""
CLEAN = SECRET + CLUSTER


def run(text: str | bytes, *options: str) -> Result:
    return CliRunner().invoke(app, ["lint", *options, "-"], input=text)
