# Invalid objects: one for each CEL rule, and one for each schema keyword.
#
# set: the change to the valid object of tests/api/objects.py.
# fields: the fields that the Python models reject; [] for a change of the status, which only the API server checks.
# api_fields: the fields that the API server rejects, if they differ; [] if only the operator rejects the object.
# same_message: false if the API server uses its own wording, as it does for schema keywords.

- set:
    spec: $absent
  fields: [spec]
  same_message: false

- set:
    metadata.name: edge.lan
  fields: [metadata.name]
  api_fields: ['<nil>']

- set:
    status.groups: []
  fields: []
  api_fields: [status.groups]

- set:
    spec.quorum: None
    spec.deadInterval: 10s
  fields: [spec.deadInterval]

- set:
    spec.monitorDeadInterval: 10000
  fields: [spec.monitorDeadInterval]

- set:
    spec.initDeadInterval: 19999
  fields: [spec.initDeadInterval]

- set:
    spec.deadInterval: 12999
  fields: [spec.deadInterval]

- set:
    spec.quorum: Majority
    spec.groups[0].secondaries: [node2]
    spec.groups[0].maintenance: []
  fields: [spec.quorum]

- set:
    spec.interfaces:
      numbered: eth%d
      times: 9
  fields: [spec.interfaces]

- set:
    spec.interfaces: []
    spec.groups[0].connectionSync: $absent
  fields: [spec.interfaces]
  same_message: false

- set:
    spec.interfaces:
    - eth0
    - eth1
    - eth0
  fields: [spec.interfaces]

- set:
    spec.interfaces[1]:
      repeat: e
      times: 128
  fields: ['spec.interfaces[1]']
  same_message: false

- set:
    spec.interfaces[1]: ''
  fields: ['spec.interfaces[1]']
  api_fields: ['spec.interfaces[1]', 'spec.interfaces[1]']
  same_message: false

- set:
    spec.interfaces[1]: eth0:1
  fields: ['spec.interfaces[1]']

- set:
    spec.keepaliveInterval: '5000'
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: 9
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: 30s
  fields: [spec.keepaliveInterval]
  api_fields: [spec.deadInterval, spec.keepaliveInterval, spec.monitorDeadInterval]

- set:
    spec.deadInterval: 20 s
  fields: [spec.deadInterval]

- set:
    spec.deadInterval: 0.5m
  fields: [spec.deadInterval]

- set:
    spec.monitorDeadInterval: -1
  fields: [spec.monitorDeadInterval]

- set:
    spec.monitorDeadInterval: 30000
  fields: [spec.monitorDeadInterval]

- set:
    spec.initDeadInterval: -60s
  fields: [spec.initDeadInterval]

- set:
    spec.initDeadInterval: 24h0.001s
  fields: [spec.initDeadInterval]

- set:
    spec.mcastGroup: 224.0.0.18
  fields: [spec.mcastGroup]

- set:
    spec.port: 65536
  fields: [spec.port]
  same_message: false

- set:
    spec.port: 0
  fields: [spec.port]
  same_message: false

- set:
    spec.announcements.interval: 0.5ms
  fields: [spec.announcements.interval]

- set:
    spec.announcements.interval: 9ms
  fields: [spec.announcements.interval]

- set:
    spec.announcements.interval: 60001
  fields: [spec.announcements.interval]

- set:
    spec.announcements.refresh: 86400001
  fields: [spec.announcements.refresh]

- set:
    spec.announcements.refresh: 0.999s
  fields: [spec.announcements.refresh]

- set:
    spec.announcements.refresh: 25h
  fields: [spec.announcements.refresh]

- set:
    spec.onCordon: standby
  fields: [spec.onCordon]
  same_message: false

- set:
    spec.fence: Stonith
  fields: [spec.fence]
  same_message: false

- set:
    spec.quorum: Witness
    spec.fence: None
  fields: [spec.fence]

- set:
    spec.placement: Even
  fields: [spec.placement]
  same_message: false

- set:
    spec.quorum: All
  fields: [spec.quorum]
  same_message: false

- set:
    spec.conflictPolicy: Ignore
  fields: [spec.conflictPolicy]
  same_message: false

- set:
    spec.preSharedSecret.value: S3cr#t
  fields: [spec.preSharedSecret]

- set:
    spec.preSharedSecret.secretKeyRef.name: edge_psk
  fields: [spec.preSharedSecret.secretKeyRef.name]

- set:
    spec.preSharedSecret.secretKeyRef.key: a key
  fields: [spec.preSharedSecret.secretKeyRef.key]

- set:
    spec.groups[1].name: cluster
  fields: ['spec.groups[1].name']
  api_fields: ['spec.groups[1]']
  same_message: false

- set:
    spec.groups[0].primary: node2
  fields: ['spec.groups[0].secondaries']

- set:
    spec.groups[0].maintenance:
    - node4
  fields: ['spec.groups[0].maintenance']

- set:
    spec.groups[0].name: my group
  fields: ['spec.groups[0].name']

- set:
    spec.groups[0].primary: Node1
  fields: ['spec.groups[0].primary']

- set:
    spec.groups[0].secondaries:
    - node2
    - node3
    - node2
  fields: ['spec.groups[0].secondaries']

- set:
    spec.groups[0].secondaries[0]: node_3
    spec.groups[0].maintenance: []
  fields: ['spec.groups[0].secondaries[0]']

- set:
    spec.groups[0].failbackDelay: 000000000000000000005s
  fields: ['spec.groups[0].failbackDelay']
  same_message: false

- set:
    spec.groups[0].failbackDelay: 1d
  fields: ['spec.groups[0].failbackDelay']
  same_message: false

- set:
    spec.groups[0].failbackDelay: -1
  fields: ['spec.groups[0].failbackDelay']
  same_message: false

- set:
    spec.groups[0].failbackDelay: 86400001
  fields: ['spec.groups[0].failbackDelay']
  same_message: false

- set:
    spec.groups[0].monitors:
    - 192.168.0.1
    - 192.168.0.1
  fields: ['spec.groups[0].monitors']

- set:
    spec.groups[0].monitors[0]: gateway.lan
  fields: ['spec.groups[0].monitors[0]']

- set:
    spec.groups[0].maintenance:
    - node2
    - node3
    - node2
  fields: ['spec.groups[0].maintenance']

- set:
    spec.groups[0].maintenance[0]: node_3
  fields: ['spec.groups[0].maintenance[0]']
  api_fields: ['spec.groups[0].maintenance', 'spec.groups[0].maintenance[0]']

- set:
    spec.groups[0].services[1]: ssh daemon
  fields: ['spec.groups[0].services[1]']

- set:
    spec.groups[0].services[1]: 192.168.0.123
  fields: ['spec.groups[0].services[1]']

- set:
    spec.groups[0].services[0]: router.lan/24
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 192.168.0.123/33
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 192.168.0.123/24/
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 2001:db8::5/64/eth0/192.168.0.255
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].checks:
      numbered: {name: c%d, tcp: {port: 80}}
      times: 9
  fields: ['spec.groups[0].checks']

- set:
    spec.groups[0].checks[0].exec: {command: dns}
  fields: ['spec.groups[0].checks[0]']

- set:
    spec.groups[0].checks[0].name: dns check
  fields: ['spec.groups[0].checks[0].name']

- set:
    spec.groups[0].checks[0].tcp.address: localhost
  fields: ['spec.groups[0].checks[0].tcp.address']

- set:
    spec.groups[0].checks[1].http.path: healthz
  fields: ['spec.groups[0].checks[1].http.path']

- set:
    spec.groups[0].checks[1].http.address: www.example.org
  fields: ['spec.groups[0].checks[1].http.address']

- set:
    spec.groups[0].checks[1].http.host: https://www.example.org
  fields: ['spec.groups[0].checks[1].http.host']

- set:
    spec.groups[0].checks[1].http.scheme: https
  fields: ['spec.groups[0].checks[1].http.scheme']
  same_message: false

- set:
    spec.groups[0].checks[2].exec.command: /usr/bin/check-bgp 65001
  fields: ['spec.groups[0].checks[2].exec.command']

- set:
    spec.groups[0].checks[0].onFailure: Stop
  fields: ['spec.groups[0].checks[0].onFailure']
  same_message: false

- set:
    spec.groups[0].checks[0].when: Standby
  fields: ['spec.groups[0].checks[0].when']
  same_message: false

- set:
    status.observedGeneration: 9223372036854775808
  fields: [status.observedGeneration]
  same_message: false

- set:
    status.conditions[0].status: 'Yes'
  fields: ['status.conditions[0].status']
  same_message: false

- set:
    status.conditions[0].lastTransitionTime: yesterday
  fields: ['status.conditions[0].lastTransitionTime']
  same_message: false

- set:
    status.groups[0].epoch: 6
  fields: []
  api_fields: ['status.groups[0].epoch']

- set:
    status.groups[0].owner: node2
  fields: []
  api_fields: ['status.groups[0].owner']

- set:
    spec.groups[0].routes[0].to: default
  fields: ['spec.groups[0].routes[0].to']

- set:
    spec.groups[0].routes[0].via: router
  fields: ['spec.groups[0].routes[0].via']

- set:
    spec.groups[0].routes[0].from: 10.0.0.0/8
  fields: ['spec.groups[0].routes[0].from']

- set:
    spec.groups[0].routes[0].interface: a/b
  fields: ['spec.groups[0].routes[0].interface']

- set:
    spec.groups[0].routes[0].table: 255
  fields: ['spec.groups[0].routes[0].table']

- set:
    spec.groups[0].rules[0].table: 255
  fields: ['spec.groups[0].rules[0].table']

- set:
    spec.groups[0].rules[0].from: all
  fields: ['spec.groups[0].rules[0].from']

- set:
    spec.groups[0].rules[0].to: 10.0.0.0/33
  fields: ['spec.groups[0].rules[0].to']

- set:
    spec.groups[0].connectionSync.networks[0]: lan
  fields: ['spec.groups[0].connectionSync.networks[0]']

- set:
    spec.groups[0].checks[3].link.interface: a/b
  fields: ['spec.groups[0].checks[3].link.interface']

- set:
    spec.groups[0].checks[4].unit.name: ha proxy
  fields: ['spec.groups[0].checks[4].unit.name']

- set:
    spec.groups[0].routes[0].via: 2001:db8::1
  fields: ['spec.groups[0].routes[0].via']

- set:
    spec.groups[0].routes[0].from: 2001:db8::1
  fields: ['spec.groups[0].routes[0].from']

- set:
    spec.groups[0].routes[1].type: unicast
  fields: ['spec.groups[0].routes[1]']

- set:
    spec.groups[0].routes[0].type: prohibit
  fields: ['spec.groups[0].routes[0].type']

- set:
    spec.groups[0].routes[0].interface: $absent
  fields: ['spec.groups[0].routes[0].onLink']

- set:
    spec.groups[0].routes[1]:
      to: ::/0
      via: FE80::1
  fields: ['spec.groups[0].routes[1].via']

- set:
    spec.groups[0].rules[0].from: ::/0
  fields: ['spec.groups[0].rules[0].from']

- set:
    spec.groups[0].rules[0]:
      table: 1
  fields: ['spec.groups[0].rules[0]']

- set:
    spec.groups[0].services:
    - ssh
  fields: ['spec.groups[0].services']

- set:
    spec.groups[0].connectionSync.interface: eth2
  fields: [spec.groups]

- set:
    spec.groups[0].connectionSync.interface: a/b
  fields: ['spec.groups[0].connectionSync.interface']
  api_fields: [spec.groups, 'spec.groups[0].connectionSync.interface']

- set:
    spec.groups[0].namespaceSelector.matchExpressions[0].operator: Exists
  fields: ['spec.groups[0].namespaceSelector.matchExpressions[0].values']

- set:
    spec.groups[0].virtualMAC:
      vrid: 1
      address: 02:00:00:00:00:01
  fields: ['spec.groups[0].virtualMAC']

- set:
    spec.groups[0].virtualMAC:
      address: 01:00:5e:00:00:12
  fields: ['spec.groups[0].virtualMAC.address']

- set:
    spec.groups[0].virtualMAC:
      address: 00:00:00:00:00:00
  fields: ['spec.groups[0].virtualMAC.address']

- set:
    spec.unicast: true
    spec.unicastAddresses:
    - node: node1
      interface: eth0
      address: 10.0.0.1
  fields: [spec.unicast]

- set:
    spec.unicast: false
    spec.unicastAddresses:
    - node: Node_1
      interface: eth0
      address: 10.0.0.1
  fields: ['spec.unicastAddresses[0].node']

- set:
    spec.unicast: false
    spec.unicastAddresses:
    - node: node1
      interface: a/b
      address: 10.0.0.1
  fields: ['spec.unicastAddresses[0].interface']

- set:
    spec.unicast: false
    spec.unicastAddresses:
    - node: node1
      interface: eth0
      address: fe80::1
  fields: ['spec.unicastAddresses[0].address']
