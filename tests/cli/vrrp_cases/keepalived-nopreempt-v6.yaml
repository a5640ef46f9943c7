# VRRP waits for three intervals and (256 - 110) / 256 of one: 1.79 s
spec:
  interfaces: [bond0.100, bond0.200]
  keepaliveInterval: 500ms
  deadInterval: 1800ms
  unicast: true
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - name: G1
      primary: r1
      secondaries: [r2]
      autoFailback: false
      services: [198.51.100.10/27/bond0.100, "2001:db8:100::10/64/bond0.100", 10.20.0.1/24/bond0.200]
notes:
  - "r1.conf:1:1: create a pre-shared secret"
  - "r1.conf:6:5: by hand: run /opt/to-master.sh for group G1 in the hook `acquire`"
  - "r1.conf:12:5: dont_track_primary: not carried"
  - "r1.conf:14:19: weight of a tracked interface: not carried"
  - "r1.conf:16:5: mcast_src_ip: not carried"
  - "r1.conf:17:5: virtual_router_id: not carried"
  - "r1.conf:20:5: version: not carried"
  - "r1.conf:27:5: virtual_routes: by hand: add them in the hook `acquire`"
  - "r1.conf:35:5: unicast_src_ip: not carried"
  - "r1.conf:37:9: unicast peer: heartbeats are sent to the addresses of the Nodes"
  - "r1.conf:41:16: advert_int: keepalived rounds this to whole seconds in VRRP version 2"
