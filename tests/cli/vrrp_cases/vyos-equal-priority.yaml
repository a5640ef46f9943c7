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
