# One file for three routers, with conditions, macros, a loop and an included file. VRRP waits for three intervals and
# (256 - 120) / 256 of one: 2.47 s
spec:
  interfaces: [bond0.10]
  keepaliveInterval: 700ms
  deadInterval: 2500ms
  announcements: {refresh: 30s}
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - name: VLANS
      primary: r1
      secondaries: [r2, r3]
      autoFailback: true
      failbackDelay: 60s
      checks: [{name: bond0-10, link: {interface: bond0.10}, onFailure: Release}]
      services: [10.1.10.1/24/bond0.10, 10.1.20.1/24/bond0.20, "fe80::1:1/64/bond0.10"]
