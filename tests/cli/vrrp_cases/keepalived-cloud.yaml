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
