# Two load balancers, each of which prefers one address. LVS stays with keepalived.
spec:
  interfaces: [eth0]
  keepaliveInterval: 1s
  deadInterval: 3700ms
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - name: WEB_A
      primary: lb1
      secondaries: [lb2]
      autoFailback: true
      checks:
        - {name: check_nginx, unit: {name: nginx}, interval: 2s, timeout: 2s, fall: 1, rise: 1}
      services: [203.0.113.10/24/eth0/203.0.113.255]
    - name: WEB_B
      primary: lb2
      secondaries: [lb1]
      autoFailback: true
      checks:
        - {name: check_nginx, unit: {name: nginx}, interval: 2s, timeout: 2s, fall: 1, rise: 1}
      services: [203.0.113.11/24/eth0/203.0.113.255]
