# VRRP waits for three intervals and (256 - 102) / 256 s: 3.60 s
spec:
  interfaces: [eth0]
  keepaliveInterval: 1s
  deadInterval: 3700ms
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - {name: DB, primary: r1, secondaries: [r2, r3], autoFailback: true, services: [10.0.7.1/32/eth0]}
