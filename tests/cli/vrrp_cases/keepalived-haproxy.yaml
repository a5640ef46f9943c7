spec:
  interfaces: [ens18]
  keepaliveInterval: 1s
  deadInterval: 3700ms
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - name: VI_1
      primary: r1
      secondaries: [r2]
      autoFailback: true
      checks:
        - name: chk_haproxy
          unit: {name: haproxy}
          interval: 2s
          timeout: 2s
          fall: 3
          rise: 2
          onFailure: Release
        - {name: ens18, link: {interface: ens18}, onFailure: Release}
      services: [192.0.2.80/24/ens18]
