# VRRP waits for three intervals and (256 - 100) / 256 s: 3.61 s
spec:
  interfaces: [eth1]
  keepaliveInterval: 1s
  deadInterval: 3700ms
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - {name: LAN, primary: r1, secondaries: [r2], autoFailback: false, services: [192.0.2.1/24/eth1]}
