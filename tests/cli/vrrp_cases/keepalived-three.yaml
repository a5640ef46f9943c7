# VRRP waits for three intervals and (256 - 102) / 256 s: 3.60 s
spec:
  interfaces: [eth0]
  keepaliveInterval: 1s
  deadInterval: 3700ms
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - {name: DB, primary: r1, secondaries: [r2, r3], autoFailback: true, services: [10.0.7.1/32/eth0]}
notes:
  - "r1.conf:1:1: initDeadInterval"
  - "r1.conf:1:1: create a pre-shared secret"
  - "r1.conf:3:5: virtual router ID"
  - "r1.conf:5:25: an address without a prefix length is a /32"
