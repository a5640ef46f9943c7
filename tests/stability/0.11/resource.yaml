apiVersion: cluster.vyos.io/v1alpha1
kind: VyosCluster
metadata:
  name: edge
  uid: 8d2f6c1e-4b7a-4f0e-9c3d-5a6b7c8d9e0f
  generation: 1
spec:
  interfaces:
  - eth0
  - eth1
  keepaliveInterval: 5s
  deadInterval: 20s
  monitorDeadInterval: 20000
  initDeadInterval: 1m
  mcastGroup: 239.1.2.3
  port: 694
  ttl: 1
  announcements:
    count: 5
    interval: 200ms
    refresh: 60s
  onCordon: Standby
  unicast: true
  fence: Nftables
  quorum: Witness
  conflictPolicy: Report
  preSharedSecret:
    secretKeyRef:
      name: edge-psk
      key: secret
  groups:
  - name: cluster
    primary: node1
    secondaries:
    - node2
    - node3
    autoFailback: true
    failbackDelay: 30s
    monitors:
    - 192.168.0.1
    - 2001:db8::1
    checks:
    - name: dns
      tcp:
        port: 53
        address: 192.168.0.53
      onFailure: Release
    - name: web
      http:
        port: 8443
        path: /healthz
        address: ::1
        host: www.example.org
        scheme: HTTPS
        expect: 204
      interval: 5s
      timeout: 500
      fall: 2
      rise: 5
      when: Owner
    - name: bgp
      exec:
        command: check-bgp
    - name: uplink
      link:
        interface: wan1
    - name: proxy
      unit:
        name: haproxy
      members:
      - node2
    routes:
    - to: 0.0.0.0/0
      via: 203.0.113.1
      interface: wan0
      from: 192.168.0.123
      onLink: true
      metric: 5
      table: 100
    - to: 2001:db8:1::/48
      type: blackhole
    rules:
    - from: 10.0.2.0/24
      to: 10.0.3.1
      mark: 7
      table: 100
      priority: 1000
    connectionSync:
      networks:
      - 10.0.0.0/8
      - 2001:db8::/32
      interface: eth0
    namespaceSelector:
      matchLabels:
        team: shop
      matchExpressions:
      - key: stage
        operator: NotIn
        values:
        - test
    labelOwner: false
    maintenance:
    - node3
    services:
    - 192.168.0.123/24/eth0
    - ssh
  - name: v6
    primary: node2
    secondaries:
    - node1
    services:
    - 2001:db8::123/64/eth0
    virtualMAC:
      vrid: 51
    uplinks:
    - ppp0
    labelOwner: true
    connectionSync: {}
  ignoredChains:
  - f2b-table
status:
  observedGeneration: 1
  owners: cluster=node1
  members: 2/2
  conditions:
  - type: Accepted
    status: 'True'
    observedGeneration: 1
    lastTransitionTime: '2026-01-02T03:04:05Z'
    reason: Accepted
    message: ''
  groups:
  - name: cluster
    owner: node1
    epoch: 7
    since: '2026-01-02T03:04:05Z'
    reason: FirstClaim
    addresses:
    - 192.168.0.123/24/eth0
    services:
    - ssh.service
  nodes:
  - name: node1
    configGeneration: 1
    sendKey: 1
    acceptKeys:
    - 1
    - 2
    agentVersion: 0.1.0
    groups:
    - name: cluster
      state: Owner
      owner: node1
    peers: 1/2
    monitors: 2/2
    checks: 2/3
    quorum:
      votes: 2
      needed: 2
      witness: Unused
    interfaces: 2/2
    deviations:
    - kind: Peer
      name: node3
      state: Dead
      since: '2026-01-02T03:04:05Z'
