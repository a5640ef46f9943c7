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
notes:
  - "r1.set:1:1: initDeadInterval"
  - "r1.set:1:1: create a pre-shared secret"
  - "r1.set:1:38: authentication: not carried"
  - "r1.set:4:47: the order of the command line is used"
  - "r1.set:9:34: group OLD: not carried: it is disabled"
