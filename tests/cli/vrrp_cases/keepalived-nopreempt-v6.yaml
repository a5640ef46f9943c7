# VRRP waits for three intervals and (256 - 110) / 256 of one: 1.79 s
spec:
  interfaces: [bond0.100, bond0.200]
  keepaliveInterval: 500ms
  deadInterval: 1800ms
  unicastAddresses:
    - {node: r1, interface: bond0.200, address: 10.20.0.2}
    - {node: r2, interface: bond0.200, address: 10.20.0.3}
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - name: G1
      primary: r1
      secondaries: [r2]
      autoFailback: false
      services: [198.51.100.10/27/bond0.100, "2001:db8:100::10/64/bond0.100", 10.20.0.1/24/bond0.200]
      routes: [{to: 0.0.0.0/0, via: 198.51.100.1}]
