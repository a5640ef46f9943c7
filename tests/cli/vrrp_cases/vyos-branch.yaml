# Three routers with VLANs, in the syntax of VyOS 1.5. VRRP waits for three intervals and (256 - 150) / 256 s: 3.41 s
spec:
  interfaces: [bond0.10, bond0.20]
  keepaliveInterval: 1s
  deadInterval: 3700ms
  monitorDeadInterval: 10s
  initDeadInterval: 45s
  announcements: {count: 3, refresh: 60s}
  preSharedSecret: {secretKeyRef: {name: edge-psk, key: secret}}
  groups:
    - name: OFFICE
      primary: r1
      secondaries: [r2, r3]
      autoFailback: true
      failbackDelay: 120s
      monitors: [9.9.9.9]
      checks: [{name: bond0, link: {interface: bond0}, onFailure: Release}]
      services: [10.9.10.1/24/bond0.10, "2001:db8:9:10::1/64/bond0.10"]
    - name: VOICE
      primary: r2
      secondaries: [r1, r3]
      autoFailback: true
      checks:
        - name: health-check-VOICE
          exec: {command: health-check-VOICE}
          interval: 60s
          timeout: 30s
          fall: 3
          rise: 1
          onFailure: Release
      services: [10.9.20.1/24/bond0.20]
