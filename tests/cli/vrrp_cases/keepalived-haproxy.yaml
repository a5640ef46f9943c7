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
notes:
  - "r1.conf:1:1: initDeadInterval"
  - "r1.conf:1:1: create a pre-shared secret"
  - "r1.conf:3:5: router_id: not needed"
  - "r1.conf:4:5: enable_script_security: not needed"
  - "r1.conf:16:5: virtual router ID"
  - "r1.conf:19:5: authentication: not carried"
  - "r1.conf:24:26: label: not carried"
  - "r1.conf:27:9: unit haproxy"
  - "r1.conf:29:5: run /etc/keepalived/notify.sh"
  - "r1.conf:29:5: hands a group over"
