spec:
  interfaces: [eth1.50]
  keepaliveInterval: 1s
  deadInterval: 3700ms
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - name: INT
      primary: r1
      secondaries: [r2]
      autoFailback: false
      services: [10.50.0.1/24/eth1.50, 10.50.0.2/24/eth1.50]
      virtualMAC: {vrid: 50}
