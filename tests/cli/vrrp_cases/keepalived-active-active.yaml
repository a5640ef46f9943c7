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
notes:
  - "lb1.conf:1:1: initDeadInterval"
  - "lb1.conf:1:1: create a pre-shared secret"
  - "lb1.conf:3:4: notification_email: not carried"
  - "lb1.conf:6:4: notification_email_from: not carried"
  - "lb1.conf:7:4: smtp_server: not carried"
  - "lb1.conf:8:4: router_id: not needed"
  - "lb1.conf:9:4: lvs_sync_daemon_interface: not carried: keep keepalived for it"
  - "lb1.conf:21:5: virtual router ID"
  - "lb1.conf:23:5: authentication: not carried"
  - "lb1.conf:28:52: label: not carried"
  - "lb1.conf:31:9: unit nginx"
  - "lb1.conf:31:9: moves WEB_A"
  - "lb1.conf:33:5: smtp_alert: not carried"
  - "lb1.conf:53:1: virtual_server: not carried: keep keepalived for it"
  - "lb2.conf:49:9: moves WEB_B"
