# Invalid objects: one for each CEL rule, and one for the message of each schema keyword.
#
# breaks: the violated rule or keyword. set: the change to the valid object of tests/api/objects.py.
# api: the causes in the API server's answer, without the note about skipped rules. model: the errors of the Python models.
# model: [] marks a rule about a change of the status, which only the API server can check.

- breaks: :required=spec
  set:
    spec: $absent
  api:
  - 'spec: Required value'
  model:
  - 'spec: is required'

- breaks: :rule=the name of a VyosCluster must be 1 to 63 lower-case letters, digits and '-' (no dots)
  set:
    metadata.name: edge.lan
  api:
  - '<nil>: Invalid value: "object": the name of a VyosCluster must be 1 to 63 lower-case letters, digits and ''-'' (no dots)'
  model:
  - 'metadata.name: the name of a VyosCluster must be 1 to 63 lower-case letters, digits and ''-'' (no dots)'

- breaks: :rule=a group that is still in spec.groups must keep its entry in status.groups
  set:
    status.groups: []
  api:
  - 'status.groups: Forbidden: a group that is still in spec.groups must keep its entry in status.groups'
  model: []

- breaks: spec:rule=deadInterval must be more than twice keepaliveInterval; with a quorum, at least twice plus 3s
  set:
    spec.quorum: None
    spec.deadInterval: 10s
  api:
  - 'spec.deadInterval: Invalid value: "object": deadInterval (10s) must be more than twice keepaliveInterval (5s); a number without a unit means milliseconds'
  model:
  - 'spec.deadInterval: deadInterval (10s) must be more than twice keepaliveInterval (5s); a number without a unit means milliseconds'

- breaks: spec:rule=monitorDeadInterval must be more than twice keepaliveInterval
  set:
    spec.monitorDeadInterval: 10000
  api:
  - 'spec.monitorDeadInterval: Invalid value: "object": monitorDeadInterval (10000) must be more than twice keepaliveInterval (5s); a number without a unit means milliseconds'
  model:
  - 'spec.monitorDeadInterval: monitorDeadInterval (10000) must be more than twice keepaliveInterval (5s); a number without a unit means milliseconds'

- breaks: spec:rule=initDeadInterval must not be less than deadInterval
  set:
    spec.initDeadInterval: 19999
  api:
  - 'spec.initDeadInterval: Invalid value: "object": initDeadInterval (19999) must not be less than deadInterval (20s); a number without a unit means milliseconds'
  model:
  - 'spec.initDeadInterval: initDeadInterval (19999) must not be less than deadInterval (20s); a number without a unit means milliseconds'

- breaks: spec:rule=deadInterval must be more than twice keepaliveInterval; with a quorum, at least twice plus 3s
  set:
    spec.deadInterval: 12999
  api:
  - 'spec.deadInterval: Invalid value: "object": with a quorum, deadInterval must be at least twice keepaliveInterval plus 3s'
  model:
  - 'spec.deadInterval: with a quorum, deadInterval must be at least twice keepaliveInterval plus 3s'

- breaks: 'spec:rule=Majority needs three members or more: of two, neither would own a group when the other is down. Use Witness'
  set:
    spec.quorum: Majority
    spec.groups[0].secondaries: [node2]
    spec.groups[0].maintenance: []
  api:
  - 'spec.quorum: Invalid value: "object": Majority needs three members or more: of two, neither would own a group when the other is down. Use Witness'
  model:
  - 'spec.quorum: Majority needs three members or more: of two, neither would own a group when the other is down. Use Witness'

- breaks: spec.interfaces:maxItems=8
  set:
    spec.interfaces:
      numbered: eth%d
      times: 9
  api:
  - 'spec.interfaces: Too many: 9: must have at most 8 items'
  model:
  - 'spec.interfaces: must have at most 8 items'

- breaks: spec.interfaces:minItems=1
  set:
    spec.interfaces: []
    spec.groups[0].connectionSync: $absent
  api:
  - 'spec.interfaces: Invalid value: 0: spec.interfaces in body should have at least 1 items'
  model:
  - 'spec.interfaces: must have at least 1 item'

- breaks: spec.interfaces:rule=interfaces must not repeat
  set:
    spec.interfaces:
    - eth0
    - eth1
    - eth0
  api:
  - 'spec.interfaces: Invalid value: "array": interfaces must not repeat: eth0 occurs twice'
  model:
  - 'spec.interfaces: interfaces must not repeat: eth0 occurs twice'

- breaks: spec.interfaces[]:maxLength=127
  set:
    spec.interfaces[1]:
      repeat: e
      times: 128
  api:
  - 'spec.interfaces[1]: Too long: may not be more than 127 bytes'
  model:
  - 'spec.interfaces[1]: must have at most 127 characters'

- breaks: spec.interfaces[]:minLength=1
  set:
    spec.interfaces[1]: ''
  api:
  - 'spec.interfaces[1]: Invalid value: "": spec.interfaces[1] in body should be at least 1 chars long'
  - 'spec.interfaces[1]: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.interfaces[1]: must have at least 1 character'

- breaks: 'spec.interfaces[]:rule=an interface''s name is 1 to 127 printable ASCII characters without / and :'
  set:
    spec.interfaces[1]: eth0:1
  api:
  - 'spec.interfaces[1]: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.interfaces[1]: an interface''s name is 1 to 127 printable ASCII characters without / and :'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: '5000'
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be at least 10ms and less than 30s
  set:
    spec.keepaliveInterval: 9
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be at least 10ms, not 9'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be at least 10ms, not 9'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be at least 10ms and less than 30s
  set:
    spec.keepaliveInterval: 30s
  api:
  - 'spec.deadInterval: Invalid value: "object": with a quorum, deadInterval must be at least twice keepaliveInterval plus 3s'
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be less than 30s, not 30s'
  - 'spec.monitorDeadInterval: Invalid value: "object": monitorDeadInterval (20000) must be more than twice keepaliveInterval (30s); a number without a unit means milliseconds'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be less than 30s, not 30s'

- breaks: spec.deadInterval:rule=deadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.deadInterval: 20 s
  api:
  - 'spec.deadInterval: Invalid value: "": deadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.deadInterval: deadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.deadInterval:rule=deadInterval must be less than 30s
  set:
    spec.deadInterval: 0.5m
  api:
  - 'spec.deadInterval: Invalid value: "": deadInterval must be less than 30s, not 0.5m'
  model:
  - 'spec.deadInterval: deadInterval must be less than 30s, not 0.5m'

- breaks: spec.monitorDeadInterval:rule=monitorDeadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.monitorDeadInterval: -1
  api:
  - 'spec.monitorDeadInterval: Invalid value: "": monitorDeadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.monitorDeadInterval: monitorDeadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.monitorDeadInterval:rule=monitorDeadInterval must be less than 30s
  set:
    spec.monitorDeadInterval: 30000
  api:
  - 'spec.monitorDeadInterval: Invalid value: "": monitorDeadInterval must be less than 30s, not 30000'
  model:
  - 'spec.monitorDeadInterval: monitorDeadInterval must be less than 30s, not 30000'

- breaks: spec.initDeadInterval:rule=initDeadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.initDeadInterval: -60s
  api:
  - 'spec.initDeadInterval: Invalid value: "": initDeadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.initDeadInterval: initDeadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.initDeadInterval:rule=initDeadInterval must be at most 24h
  set:
    spec.initDeadInterval: 24h0.001s
  api:
  - 'spec.initDeadInterval: Invalid value: "": initDeadInterval must be at most 24h, not 24h0.001s'
  model:
  - 'spec.initDeadInterval: initDeadInterval must be at most 24h, not 24h0.001s'

- breaks: 'spec.mcastGroup:rule=mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  set:
    spec.mcastGroup: 224.0.0.18
  api:
  - 'spec.mcastGroup: Invalid value: "string": mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  model:
  - 'spec.mcastGroup: mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'

- breaks: spec.port:maximum=65535
  set:
    spec.port: 65536
  api:
  - 'spec.port: Invalid value: 65536: spec.port in body should be less than or equal to 65535'
  model:
  - 'spec.port: must be at most 65535, not 65536'

- breaks: spec.port:minimum=1
  set:
    spec.port: 0
  api:
  - 'spec.port: Invalid value: 0: spec.port in body should be greater than or equal to 1'
  model:
  - 'spec.port: must be at least 1, not 0'

- breaks: spec.announcements.interval:rule=interval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.announcements.interval: 0.5ms
  api:
  - 'spec.announcements.interval: Invalid value: "": interval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.announcements.interval: interval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.announcements.interval:rule=interval must be at least 10ms and at most 1m
  set:
    spec.announcements.interval: 9ms
  api:
  - 'spec.announcements.interval: Invalid value: "": interval must be at least 10ms, not 9ms'
  model:
  - 'spec.announcements.interval: interval must be at least 10ms, not 9ms'

- breaks: spec.announcements.interval:rule=interval must be at least 10ms and at most 1m
  set:
    spec.announcements.interval: 60001
  api:
  - 'spec.announcements.interval: Invalid value: "": interval must be at most 1m, not 60001'
  model:
  - 'spec.announcements.interval: interval must be at most 1m, not 60001'

- breaks: spec.announcements.refresh:rule=refresh must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.announcements.refresh: 86400001
  api:
  - 'spec.announcements.refresh: Invalid value: "": refresh must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.announcements.refresh: refresh must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.announcements.refresh:rule=refresh must be at least 1s and at most 24h
  set:
    spec.announcements.refresh: 0.999s
  api:
  - 'spec.announcements.refresh: Invalid value: "": refresh must be at least 1s, not 0.999s'
  model:
  - 'spec.announcements.refresh: refresh must be at least 1s, not 0.999s'

- breaks: spec.announcements.refresh:rule=refresh must be at least 1s and at most 24h
  set:
    spec.announcements.refresh: 25h
  api:
  - 'spec.announcements.refresh: Invalid value: "": refresh must be at most 24h, not 25h'
  model:
  - 'spec.announcements.refresh: refresh must be at most 24h, not 25h'

- breaks: spec.onCordon:enum=Ignore,Standby
  set:
    spec.onCordon: standby
  api:
  - 'spec.onCordon: Unsupported value: "standby": supported values: "Ignore", "Standby"'
  model:
  - 'spec.onCordon: must be Ignore or Standby, not ''standby'''

- breaks: spec.fence:enum=None,Lifetime,Nftables
  set:
    spec.fence: Stonith
  api:
  - 'spec.fence: Unsupported value: "Stonith": supported values: "None", "Lifetime", "Nftables"'
  model:
  - 'spec.fence: must be None, Lifetime or Nftables, not ''Stonith'''

- breaks: 'spec:rule=with a quorum, fence must be Lifetime or Nftables, because addresses must expire with the votes'
  set:
    spec.quorum: Witness
    spec.fence: None
  api:
  - 'spec.fence: Invalid value: "object": with a quorum, fence must be Lifetime or Nftables, because addresses must expire with the votes'
  model:
  - 'spec.fence: with a quorum, fence must be Lifetime or Nftables, because addresses must expire with the votes'

- breaks: spec.placement:enum=Ordered,Spread
  set:
    spec.placement: Even
  api:
  - 'spec.placement: Unsupported value: "Even": supported values: "Ordered", "Spread"'
  model:
  - "spec.placement: must be Ordered or Spread, not 'Even'"

- breaks: spec.quorum:enum=None,Majority,Witness
  set:
    spec.quorum: All
  api:
  - 'spec.quorum: Unsupported value: "All": supported values: "None", "Majority", "Witness"'
  model:
  - 'spec.quorum: must be None, Majority or Witness, not ''All'''

- breaks: spec.conflictPolicy:enum=Refuse,Report
  set:
    spec.conflictPolicy: Ignore
  api:
  - 'spec.conflictPolicy: Unsupported value: "Ignore": supported values: "Refuse", "Report"'
  model:
  - 'spec.conflictPolicy: must be Refuse or Report, not ''Ignore'''

- breaks: spec.preSharedSecret:rule=exactly one of value and secretKeyRef must be set
  set:
    spec.preSharedSecret.value: S3cr#t
  api:
  - 'spec.preSharedSecret: Invalid value: "object": exactly one of value and secretKeyRef must be set'
  model:
  - 'spec.preSharedSecret: exactly one of value and secretKeyRef must be set'

- breaks: spec.preSharedSecret.secretKeyRef.name:rule=a Secret's name is lower-case letters, digits, '-' and '.'
  set:
    spec.preSharedSecret.secretKeyRef.name: edge_psk
  api:
  - 'spec.preSharedSecret.secretKeyRef.name: Invalid value: "string": a Secret''s name is lower-case letters, digits, ''-'' and ''.'''
  model:
  - 'spec.preSharedSecret.secretKeyRef.name: a Secret''s name is lower-case letters, digits, ''-'' and ''.'''

- breaks: spec.preSharedSecret.secretKeyRef.key:rule=a key of a Secret is letters, digits, '-', '_' and '.'
  set:
    spec.preSharedSecret.secretKeyRef.key: a key
  api:
  - 'spec.preSharedSecret.secretKeyRef.key: Invalid value: "string": a key of a Secret is letters, digits, ''-'', ''_'' and ''.'''
  model:
  - 'spec.preSharedSecret.secretKeyRef.key: a key of a Secret is letters, digits, ''-'', ''_'' and ''.'''

- breaks: spec.groups:unique=name
  set:
    spec.groups[1].name: cluster
  api:
  - 'spec.groups[1]: Duplicate value: {"name":"cluster"}'
  model:
  - 'spec.groups[1].name: ''cluster'' is used twice; every name must be unique'

- breaks: spec.groups[]:rule=secondaries must not contain the primary
  set:
    spec.groups[0].primary: node2
  api:
  - 'spec.groups[0].secondaries: Invalid value: "object": secondaries must not contain the primary (node2)'
  model:
  - 'spec.groups[0].secondaries: secondaries must not contain the primary (node2)'

- breaks: spec.groups[]:rule=maintenance must name members of the group only
  set:
    spec.groups[0].maintenance:
    - node4
  api:
  - 'spec.groups[0].maintenance: Invalid value: "object": maintenance must name members of the group only, not node4'
  model:
  - 'spec.groups[0].maintenance: maintenance must name members of the group only, not node4'

- breaks: spec.groups[].name:rule=a group's name is letters, digits, '-' and '_', with a letter or digit at both ends
  set:
    spec.groups[0].name: my group
  api:
  - 'spec.groups[0].name: Invalid value: "string": a group''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'
  model:
  - 'spec.groups[0].name: a group''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'

- breaks: spec.groups[].primary:rule=a node's name is lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
  set:
    spec.groups[0].primary: Node1
  api:
  - 'spec.groups[0].primary: Invalid value: "string": a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'
  model:
  - 'spec.groups[0].primary: a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'

- breaks: spec.groups[].secondaries:rule=secondaries must not repeat
  set:
    spec.groups[0].secondaries:
    - node2
    - node3
    - node2
  api:
  - 'spec.groups[0].secondaries: Invalid value: "array": secondaries must not repeat: node2 occurs twice'
  model:
  - 'spec.groups[0].secondaries: secondaries must not repeat: node2 occurs twice'

- breaks: spec.groups[].secondaries[]:rule=a node's name is lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
  set:
    spec.groups[0].secondaries[0]: node_3
    spec.groups[0].maintenance: []
  api:
  - 'spec.groups[0].secondaries[0]: Invalid value: "string": a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'
  model:
  - 'spec.groups[0].secondaries[0]: a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'

- breaks: spec.groups[].failbackDelay:maxLength=20
  set:
    spec.groups[0].failbackDelay: 000000000000000000005s
  api:
  - 'spec.groups[0].failbackDelay: Too long: may not be more than 20 bytes'
  model:
  - 'spec.groups[0].failbackDelay: failbackDelay must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.groups[].failbackDelay:pattern=^([0-9]+ms|[0-9]+(\.[0-9]{1,3})?[smh])+$
  set:
    spec.groups[0].failbackDelay: 1d
  api:
  - 'spec.groups[0].failbackDelay: Invalid value: "1d": spec.groups[0].failbackDelay in body should match ''^([0-9]+ms|[0-9]+(\.[0-9]{1,3})?[smh])+$'''
  model:
  - 'spec.groups[0].failbackDelay: failbackDelay must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.groups[].failbackDelay:minimum=0
  set:
    spec.groups[0].failbackDelay: -1
  api:
  - 'spec.groups[0].failbackDelay: Invalid value: -1: spec.groups[0].failbackDelay in body should be greater than or equal to 0'
  model:
  - 'spec.groups[0].failbackDelay: failbackDelay must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.groups[].failbackDelay:maximum=86400000
  set:
    spec.groups[0].failbackDelay: 86400001
  api:
  - 'spec.groups[0].failbackDelay: Invalid value: 86400001: spec.groups[0].failbackDelay in body should be less than or equal to 86400000'
  model:
  - 'spec.groups[0].failbackDelay: failbackDelay must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.groups[].monitors:rule=monitors must not repeat
  set:
    spec.groups[0].monitors:
    - 192.168.0.1
    - 192.168.0.1
  api:
  - 'spec.groups[0].monitors: Invalid value: "array": monitors must not repeat: 192.168.0.1 occurs twice'
  model:
  - 'spec.groups[0].monitors: monitors must not repeat: 192.168.0.1 occurs twice'

- breaks: spec.groups[].monitors[]:rule=a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)
  set:
    spec.groups[0].monitors[0]: gateway.lan
  api:
  - 'spec.groups[0].monitors[0]: Invalid value: "string": a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'
  model:
  - 'spec.groups[0].monitors[0]: a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'

- breaks: spec.groups[].maintenance:rule=maintenance must not repeat
  set:
    spec.groups[0].maintenance:
    - node2
    - node3
    - node2
  api:
  - 'spec.groups[0].maintenance: Invalid value: "array": maintenance must not repeat: node2 occurs twice'
  model:
  - 'spec.groups[0].maintenance: maintenance must not repeat: node2 occurs twice'

- breaks: spec.groups[].maintenance[]:rule=a node's name is lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
  set:
    spec.groups[0].maintenance[0]: node_3
  api:
  - 'spec.groups[0].maintenance: Invalid value: "object": maintenance must name members of the group only, not node_3'
  - 'spec.groups[0].maintenance[0]: Invalid value: "string": a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'
  model:
  - 'spec.groups[0].maintenance[0]: a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'

- breaks: spec.groups[].services:rule=services must not repeat
  set:
    spec.groups[0].services:
    - ssh
    - 192.168.0.123/24/eth0
    - ssh
  api:
  - 'spec.groups[0].services: Invalid value: "array": services must not repeat: ssh occurs twice'
  model:
  - 'spec.groups[0].services: services must not repeat: ssh occurs twice'

- breaks: 'spec.groups[].services[]:rule=a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'
  set:
    spec.groups[0].services[1]: ssh daemon
  api:
  - 'spec.groups[0].services[1]: Invalid value: "string": a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'
  model:
  - 'spec.groups[0].services[1]: a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'

- breaks: 'spec.groups[].services[]:rule=an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'
  set:
    spec.groups[0].services[1]: 192.168.0.123
  api:
  - 'spec.groups[0].services[1]: Invalid value: "string": an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'
  model:
  - 'spec.groups[0].services[1]: an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'

- breaks: spec.groups[].services[]:rule=an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address
  set:
    spec.groups[0].services[0]: router.lan/24
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'
  model:
  - 'spec.groups[0].services[0]: an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'

- breaks: 'spec.groups[].services[]:rule=PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  set:
    spec.groups[0].services[0]: 192.168.0.123/33
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  model:
  - 'spec.groups[0].services[0]: PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'

- breaks: 'spec.groups[].services[]:rule=ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  set:
    spec.groups[0].services[0]: 224.0.0.18/24
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  model:
  - 'spec.groups[0].services[0]: ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'

- breaks: 'spec.groups[].services[]:rule=INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  set:
    spec.groups[0].services[0]: 192.168.0.123/24/
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.groups[0].services[0]: INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'

- breaks: spec.groups[].services[]:rule=BROADCAST must be an IPv4 address, and only an IPv4 service has one
  set:
    spec.groups[0].services[0]: 2001:db8::5/64/eth0/192.168.0.255
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": BROADCAST must be an IPv4 address, and only an IPv4 service has one'
  model:
  - 'spec.groups[0].services[0]: BROADCAST must be an IPv4 address, and only an IPv4 service has one'

- breaks: spec.groups[].checks:maxItems=8
  set:
    spec.groups[0].checks:
      numbered: {name: c%d, tcp: {port: 80}}
      times: 9
  api:
  - 'spec.groups[0].checks: Too many: 9: must have at most 8 items'
  model:
  - 'spec.groups[0].checks: must have at most 8 items'

- breaks: spec.groups[].checks[]:rule=exactly one of tcp, http, exec, link, unit and forwarding must be set
  set:
    spec.groups[0].checks[0].exec: {command: dns}
  api:
  - 'spec.groups[0].checks[0]: Invalid value: "object": exactly one of tcp, http, exec, link, unit and forwarding must be set'
  model:
  - 'spec.groups[0].checks[0]: exactly one of tcp, http, exec, link, unit and forwarding must be set'

- breaks: spec.groups[].checks[].name:rule=a check's name is letters, digits, '-' and '_', with a letter or digit at both ends
  set:
    spec.groups[0].checks[0].name: dns check
  api:
  - 'spec.groups[0].checks[0].name: Invalid value: "string": a check''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'
  model:
  - 'spec.groups[0].checks[0].name: a check''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'

- breaks: spec.groups[].checks[].tcp.address:rule=address must be an IPv4 or IPv6 address
  set:
    spec.groups[0].checks[0].tcp.address: localhost
  api:
  - 'spec.groups[0].checks[0].tcp.address: Invalid value: "string": address must be an IPv4 or IPv6 address'
  model:
  - 'spec.groups[0].checks[0].tcp.address: address must be an IPv4 or IPv6 address'

- breaks: spec.groups[].checks[].http.path:rule=path must begin with '/', and have no spaces and only ASCII characters
  set:
    spec.groups[0].checks[1].http.path: healthz
  api:
  - 'spec.groups[0].checks[1].http.path: Invalid value: "string": path must begin with ''/'', and have no spaces and only ASCII characters'
  model:
  - 'spec.groups[0].checks[1].http.path: path must begin with ''/'', and have no spaces and only ASCII characters'

- breaks: spec.groups[].checks[].http.address:rule=address must be an IPv4 or IPv6 address
  set:
    spec.groups[0].checks[1].http.address: www.example.org
  api:
  - 'spec.groups[0].checks[1].http.address: Invalid value: "string": address must be an IPv4 or IPv6 address'
  model:
  - 'spec.groups[0].checks[1].http.address: address must be an IPv4 or IPv6 address'

- breaks: spec.groups[].checks[].http.host:rule=host must be a host name or an IP address, without scheme and path
  set:
    spec.groups[0].checks[1].http.host: https://www.example.org
  api:
  - 'spec.groups[0].checks[1].http.host: Invalid value: "string": host must be a host name or an IP address, without scheme and path'
  model:
  - 'spec.groups[0].checks[1].http.host: host must be a host name or an IP address, without scheme and path'

- breaks: spec.groups[].checks[].http.scheme:enum=HTTP,HTTPS
  set:
    spec.groups[0].checks[1].http.scheme: https
  api:
  - 'spec.groups[0].checks[1].http.scheme: Unsupported value: "https": supported values: "HTTP", "HTTPS"'
  model:
  - 'spec.groups[0].checks[1].http.scheme: must be HTTP or HTTPS, not ''https'''

- breaks: spec.groups[].checks[].exec.command:rule=command must be the name of a file in the directory of the hooks, without path and arguments
  set:
    spec.groups[0].checks[2].exec.command: /usr/bin/check-bgp 65001
  api:
  - 'spec.groups[0].checks[2].exec.command: Invalid value: "string": command must be the name of a file in the directory of the hooks, without path and arguments'
  model:
  - 'spec.groups[0].checks[2].exec.command: command must be the name of a file in the directory of the hooks, without path and arguments'

- breaks: spec.groups[].checks[].onFailure:enum=Demote,Release
  set:
    spec.groups[0].checks[0].onFailure: Stop
  api:
  - 'spec.groups[0].checks[0].onFailure: Unsupported value: "Stop": supported values: "Demote", "Release"'
  model:
  - 'spec.groups[0].checks[0].onFailure: must be Demote or Release, not ''Stop'''

- breaks: spec.groups[].checks[].when:enum=Always,Owner
  set:
    spec.groups[0].checks[0].when: Standby
  api:
  - 'spec.groups[0].checks[0].when: Unsupported value: "Standby": supported values: "Always", "Owner"'
  model:
  - 'spec.groups[0].checks[0].when: must be Always or Owner, not ''Standby'''

- breaks: status.observedGeneration:format=int64
  set:
    status.observedGeneration: 9223372036854775808
  api:
  - 'status.observedGeneration: Invalid value: "number": observedGeneration in body must be of type integer: "number"'
  model:
  - 'status.observedGeneration: must be less than 2^63'

- breaks: status.conditions[].status:enum=True,False,Unknown
  set:
    status.conditions[0].status: 'Yes'
  api:
  - 'status.conditions[0].status: Unsupported value: "Yes": supported values: "True", "False", "Unknown"'
  model:
  - 'status.conditions[0].status: must be True, False or Unknown, not ''Yes'''

- breaks: status.conditions[].lastTransitionTime:format=date-time
  set:
    status.conditions[0].lastTransitionTime: yesterday
  api:
  - 'status.conditions[0].lastTransitionTime: Invalid value: "yesterday": conditions[0].lastTransitionTime in body must be of type date-time: "yesterday"'
  model:
  - 'status.conditions[0].lastTransitionTime: must be a time such as 2026-01-02T03:04:05Z'

- breaks: status.groups[]:rule=the epoch of a group must not go back
  set:
    status.groups[0].epoch: 6
  api:
  - 'status.groups[0].epoch: Invalid value: "object": the epoch of group cluster must not go back'
  model: []

- breaks: status.groups[]:rule=a new owner needs a higher epoch
  set:
    status.groups[0].owner: node2
  api:
  - 'status.groups[0].owner: Invalid value: "object": a new owner of group cluster needs a higher epoch'
  model: []

- breaks: spec.groups[].routes[].to:rule=a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0
  set:
    spec.groups[0].routes[0].to: default
  api:
  - 'spec.groups[0].routes[0].to: Invalid value: "string": a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0'
  model:
  - 'spec.groups[0].routes[0].to: a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0'

- breaks: spec.groups[].routes[].via:rule=via must be an IPv4 or IPv6 address
  set:
    spec.groups[0].routes[0].via: router
  api:
  - 'spec.groups[0].routes[0].via: Invalid value: "string": via must be an IPv4 or IPv6 address'
  model:
  - 'spec.groups[0].routes[0].via: via must be an IPv4 or IPv6 address'

- breaks: spec.groups[].routes[].from:rule=from must be an IPv4 or IPv6 address
  set:
    spec.groups[0].routes[0].from: 10.0.0.0/8
  api:
  - 'spec.groups[0].routes[0].from: Invalid value: "string": from must be an IPv4 or IPv6 address'
  model:
  - 'spec.groups[0].routes[0].from: from must be an IPv4 or IPv6 address'

- breaks: 'spec.groups[].routes[].interface:rule=an interface''s name is 1 to 127 printable ASCII characters without / and :'
  set:
    spec.groups[0].routes[0].interface: a/b
  api:
  - 'spec.groups[0].routes[0].interface: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.groups[0].routes[0].interface: an interface''s name is 1 to 127 printable ASCII characters without / and :'

- breaks: spec.groups[].routes[].table:rule=table must not be 255, the kernel's table of local addresses
  set:
    spec.groups[0].routes[0].table: 255
  api:
  - 'spec.groups[0].routes[0].table: Invalid value: "integer": table must not be 255, the kernel''s table of local addresses'
  model:
  - 'spec.groups[0].routes[0].table: table must not be 255, the kernel''s table of local addresses'

- breaks: spec.groups[].rules[].table:rule=table must not be 255, the kernel's table of local addresses
  set:
    spec.groups[0].rules[0].table: 255
  api:
  - 'spec.groups[0].rules[0].table: Invalid value: "integer": table must not be 255, the kernel''s table of local addresses'
  model:
  - 'spec.groups[0].rules[0].table: table must not be 255, the kernel''s table of local addresses'

- breaks: spec.groups[].rules[].from:rule=a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0
  set:
    spec.groups[0].rules[0].from: all
  api:
  - 'spec.groups[0].rules[0].from: Invalid value: "string": a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0'
  model:
  - 'spec.groups[0].rules[0].from: a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0'

- breaks: spec.groups[].rules[].to:rule=a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0
  set:
    spec.groups[0].rules[0].to: 10.0.0.0/33
  api:
  - 'spec.groups[0].rules[0].to: Invalid value: "string": a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0'
  model:
  - 'spec.groups[0].rules[0].to: a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0'

- breaks: spec.groups[].connectionSync.networks[]:rule=a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0
  set:
    spec.groups[0].connectionSync.networks[0]: lan
  api:
  - 'spec.groups[0].connectionSync.networks[0]: Invalid value: "string": a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0'
  model:
  - 'spec.groups[0].connectionSync.networks[0]: a network is ADDRESS/PREFIX or one address; all addresses are 0.0.0.0/0 or ::/0'

- breaks: 'spec.groups[].checks[].link.interface:rule=an interface''s name is 1 to 127 printable ASCII characters without / and :'
  set:
    spec.groups[0].checks[3].link.interface: a/b
  api:
  - 'spec.groups[0].checks[3].link.interface: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.groups[0].checks[3].link.interface: an interface''s name is 1 to 127 printable ASCII characters without / and :'

- breaks: 'spec.groups[].checks[].unit.name:rule=name must be the name of a systemd unit: letters, digits and : _ . \ @ -'
  set:
    spec.groups[0].checks[4].unit.name: ha proxy
  api:
  - 'spec.groups[0].checks[4].unit.name: Invalid value: "string": name must be the name of a systemd unit: letters, digits and : _ . \ @ -'
  model:
  - 'spec.groups[0].checks[4].unit.name: name must be the name of a systemd unit: letters, digits and : _ . \ @ -'

- breaks: spec.groups[].routes[]:rule=via and to must have the same IP version
  set:
    spec.groups[0].routes[0].via: 2001:db8::1
  api:
  - 'spec.groups[0].routes[0].via: Invalid value: "object": via and to must have the same IP version'
  model:
  - 'spec.groups[0].routes[0].via: via and to must have the same IP version'

- breaks: spec.groups[].routes[]:rule=from and to must have the same IP version
  set:
    spec.groups[0].routes[0].from: 2001:db8::1
  api:
  - 'spec.groups[0].routes[0].from: Invalid value: "object": from and to must have the same IP version'
  model:
  - 'spec.groups[0].routes[0].from: from and to must have the same IP version'

- breaks: spec.groups[].routes[]:rule=a route needs via, interface or both
  set:
    spec.groups[0].routes[1].type: unicast
  api:
  - 'spec.groups[0].routes[1]: Invalid value: "object": a route needs via, interface or both'
  model:
  - 'spec.groups[0].routes[1]: a route needs via, interface or both'

- breaks: spec.groups[].routes[]:rule=only a route of type unicast can have via and interface
  set:
    spec.groups[0].routes[0].type: prohibit
  api:
  - 'spec.groups[0].routes[0].type: Invalid value: "object": only a route of type unicast can have via and interface'
  model:
  - 'spec.groups[0].routes[0].type: only a route of type unicast can have via and interface'

- breaks: spec.groups[].routes[]:rule=onLink needs via and interface
  set:
    spec.groups[0].routes[0].interface: $absent
  api:
  - 'spec.groups[0].routes[0].onLink: Invalid value: "object": onLink needs via and interface'
  model:
  - 'spec.groups[0].routes[0].onLink: onLink needs via and interface'

- breaks: spec.groups[].routes[]:rule=a link-local via needs interface
  set:
    spec.groups[0].routes[1]:
      to: ::/0
      via: FE80::1
  api:
  - 'spec.groups[0].routes[1].via: Invalid value: "object": a link-local via needs interface'
  model:
  - 'spec.groups[0].routes[1].via: a link-local via needs interface'

- breaks: spec.groups[].rules[]:rule=from and to must have the same IP version
  set:
    spec.groups[0].rules[0].from: ::/0
  api:
  - 'spec.groups[0].rules[0].from: Invalid value: "object": from and to must have the same IP version'
  model:
  - 'spec.groups[0].rules[0].from: from and to must have the same IP version'

- breaks: spec.groups[].rules[]:rule=a rule needs at least one of from, to and mark
  set:
    spec.groups[0].rules[0]:
      table: 1
  api:
  - 'spec.groups[0].rules[0]: Invalid value: "object": a rule needs at least one of from, to and mark'
  model:
  - 'spec.groups[0].rules[0]: a rule needs at least one of from, to and mark'

- breaks: 'spec.groups[]:rule=routes, rules, connectionSync and virtualMAC follow the addresses: add an address to services'
  set:
    spec.groups[0].services:
    - ssh
  api:
  - 'spec.groups[0].services: Invalid value: "object": routes, rules, connectionSync and virtualMAC follow the addresses: add an address to services'
  model:
  - 'spec.groups[0].services: routes, rules, connectionSync and virtualMAC follow the addresses: add an address to services'

- breaks: 'spec:rule=connectionSync.interface must be one of spec.interfaces: heartbeats show the members'' addresses'
  set:
    spec.groups[0].connectionSync.interface: eth2
  api:
  - 'spec.groups: Invalid value: "object": connectionSync.interface must be one of spec.interfaces: heartbeats show the members'' addresses'
  model:
  - 'spec.groups: connectionSync.interface must be one of spec.interfaces: heartbeats show the members'' addresses'

- breaks: 'spec.groups[].connectionSync.interface:rule=an interface''s name is 1 to 127 printable ASCII characters without / and :'
  set:
    spec.groups[0].connectionSync.interface: a/b
  api:
  - 'spec.groups: Invalid value: "object": connectionSync.interface must be one of spec.interfaces: heartbeats show the members'' addresses'
  - 'spec.groups[0].connectionSync.interface: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.groups[0].connectionSync.interface: an interface''s name is 1 to 127 printable ASCII characters without / and :'

- breaks: spec.groups[].namespaceSelector.matchExpressions[]:rule=In and NotIn need values, and the other operators take none
  set:
    spec.groups[0].namespaceSelector.matchExpressions[0].operator: Exists
  api:
  - 'spec.groups[0].namespaceSelector.matchExpressions[0].values: Invalid value: "object": In and NotIn need values, and the other operators take none'
  model:
  - 'spec.groups[0].namespaceSelector.matchExpressions[0].values: In and NotIn need values, and the other operators take none'

- breaks: spec.groups[].virtualMAC:rule=at most one of vrid and address can be set
  set:
    spec.groups[0].virtualMAC:
      vrid: 1
      address: 02:00:00:00:00:01
  api:
  - 'spec.groups[0].virtualMAC: Invalid value: "object": at most one of vrid and address can be set'
  model:
  - 'spec.groups[0].virtualMAC: at most one of vrid and address can be set'

- breaks: spec.groups[].virtualMAC.address:rule=address must be a unicast MAC address, such as 02:00:00:12:34:56
  set:
    spec.groups[0].virtualMAC:
      address: 01:00:5e:00:00:12
  api:
  - 'spec.groups[0].virtualMAC.address: Invalid value: "string": address must be a unicast MAC address, such as 02:00:00:12:34:56'
  model:
  - 'spec.groups[0].virtualMAC.address: address must be a unicast MAC address, such as 02:00:00:12:34:56'

- breaks: spec.groups[].virtualMAC.address:rule=address must not be all zeros
  set:
    spec.groups[0].virtualMAC:
      address: 00:00:00:00:00:00
  api:
  - 'spec.groups[0].virtualMAC.address: Invalid value: "string": address must not be all zeros'
  model:
  - 'spec.groups[0].virtualMAC.address: address must not be all zeros'

- breaks: 'spec:rule=unicastAddresses replaces the node addresses: remove unicast'
  set:
    spec.unicast: true
    spec.unicastAddresses:
    - node: node1
      interface: eth0
      address: 10.0.0.1
  api:
  - 'spec.unicast: Invalid value: "object": unicastAddresses replaces the node addresses: remove unicast'
  model:
  - 'spec.unicast: unicastAddresses replaces the node addresses: remove unicast'

- breaks: spec.unicastAddresses[].node:rule=a node's name is lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
  set:
    spec.unicast: false
    spec.unicastAddresses:
    - node: Node_1
      interface: eth0
      address: 10.0.0.1
  api:
  - 'spec.unicastAddresses[0].node: Invalid value: "string": a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'
  model:
  - 'spec.unicastAddresses[0].node: a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'

- breaks: 'spec.unicastAddresses[].interface:rule=an interface''s name is 1 to 127 printable ASCII characters without / and :'
  set:
    spec.unicast: false
    spec.unicastAddresses:
    - node: node1
      interface: a/b
      address: 10.0.0.1
  api:
  - 'spec.unicastAddresses[0].interface: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.unicastAddresses[0].interface: an interface''s name is 1 to 127 printable ASCII characters without / and :'

- breaks: spec.unicastAddresses[].address:rule=address must be a member's own IPv4 or IPv6 address, without prefix length, and not link-local
  set:
    spec.unicast: false
    spec.unicastAddresses:
    - node: node1
      interface: eth0
      address: fe80::1
  api:
  - 'spec.unicastAddresses[0].address: Invalid value: "string": address must be a member''s own IPv4 or IPv6 address, without prefix length, and not link-local'
  model:
  - 'spec.unicastAddresses[0].address: address must be a member''s own IPv4 or IPv6 address, without prefix length, and not link-local'
