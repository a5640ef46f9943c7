# Unicast between servers whose interfaces have different names. A script assigns the address to the server.
spec:
  interfaces: [eth0]
  keepaliveInterval: 3s
  deadInterval: 10900ms
  unicastAddresses:
    - {node: r1, interface: eth0, address: 10.0.0.2}
    - {node: r2, interface: eth0, address: 10.0.0.3}
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - name: FLOATING
      primary: r1
      secondaries: [r2]
      autoFailback: false
      checks:
        - {name: sshd, unit: {name: sshd}, interval: 1s, timeout: 1s, fall: 1, rise: 1, onFailure: Release}
        - {name: eth0, link: {interface: eth0}, members: [r1], onFailure: Release}
        - {name: enp7s0, link: {interface: enp7s0}, members: [r2], onFailure: Release}
      services: [192.0.2.200/32/eth0]
notes:
  - "r1.conf:1:1: initDeadInterval"
  - "r1.conf:1:1: create a pre-shared secret"
  - "r1.conf:8:15: on r1 only"
  - "r1.conf:9:5: virtual router ID"
  - "r1.conf:14:9: unicastAddresses"
  - "r1.conf:20:9: unit sshd"
  - "r1.conf:22:5: run /usr/local/bin/assign-floating-ip"
  - "r1.conf:23:5: run /usr/local/bin/page-noc"
  - "r1.conf:23:5: hands a group over"
  - "r2.conf:8:15: on r2 only"
  - "r2.conf:8:15: by hand: give both the same alternative name (ip link property add dev enp7s0 altname NAME)"
