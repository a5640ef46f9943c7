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
notes:
  - "r1.boot:1:1: create a pre-shared secret"
  - "r1.boot:6:15: no other member can take over"
  - "r1.boot:10:32: different advertisement intervals (1s, 2s)"
  - "r1.boot:12:26: unicastAddresses"
  - "r1.boot:16:13: virtual router ID"
  - "r1.boot:28:22: monitorDeadInterval"
  - "r1.boot:28:22: 203.0.113.1 is a monitor"
  - "r1.boot:35:17: run /config/scripts/vrrp-up.sh"
