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
notes:
  - "r1.conf:1:1: initDeadInterval"
  - "r1.conf:1:1: create a pre-shared secret"
  - "r1.conf:6:5: run /opt/to-master.sh"
  - "r1.conf:8:15: no other member can take over"
  - "r1.conf:12:5: dont_track_primary"
  - "r1.conf:14:9: keepalived ignores it"
  - "r1.conf:16:5: mcast_src_ip: not carried"
  - "r1.conf:17:5: virtual router ID"
  - "r1.conf:20:5: version: not carried"
  - "r1.conf:37:9: unicastAddresses"
  - "r1.conf:41:16: advert_int: keepalived rounds this to whole seconds in VRRP version 2"
