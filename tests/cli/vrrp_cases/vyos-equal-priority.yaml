# A complete config.boot of VyOS 1.3. The addresses of the interfaces decide between equal priorities.
spec:
  interfaces: [eth0, eth1]
  keepaliveInterval: 1s
  deadInterval: 3700ms
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - name: edge
      primary: gw3
      secondaries: [gw2]
      autoFailback: false
      services: [198.51.100.1/28/eth0, 198.51.100.9/28/eth0, 10.20.0.1/22/eth1]
      connectionSync: {interface: eth1, networks: [0.0.0.0/0]}
notes:
  - "gw2.boot:1:1: initDeadInterval"
  - "gw2.boot:1:1: create a pre-shared secret"
  - "gw2.boot:3:15: no other member can take over"
  - "gw2.boot:9:13: virtual router ID"
  - "gw2.boot:37:5: connectionSync"
  - "gw3.boot:6:22: gw3 and gw2 have the same priority"
