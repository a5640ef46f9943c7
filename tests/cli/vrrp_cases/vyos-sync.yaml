# VRRP waits for three intervals and (256 - 90) / 256 of one: 7.30 s
spec:
  interfaces: [eth2]
  keepaliveInterval: 2s
  deadInterval: 7300ms
  monitorDeadInterval: 29s
  initDeadInterval: 20s
  unicastAddresses:
    - {node: r1, interface: eth2, address: 10.255.0.1}
    - {node: r2, interface: eth2, address: 10.255.0.2}
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - name: main
      primary: r1
      secondaries: [r2]
      autoFailback: true
      failbackDelay: 180s
      monitors: [203.0.113.1]
      checks: [{name: eth2, link: {interface: eth2}, onFailure: Release}]
      services: [203.0.113.2/29/eth0, "2001:db8:1::1/64/eth1"]
