# More invalid objects: common mistakes, and edge cases that CEL, RE2, Go and Python could treat differently.
# The format is that of refused.yaml.

- set:
    spec.groups[0].services[1]: '@ssh'
  fields: ['spec.groups[0].services[1]']

- set:
    spec.groups[0].services[1]: ssh;reboot
  fields: ['spec.groups[0].services[1]']

- set:
    spec.groups[0].services[1]: 'ssh.service '
  fields: ['spec.groups[0].services[1]']

- set:
    spec.groups[0].services[1]: 192.168.0.300
  fields: ['spec.groups[0].services[1]']

- set:
    spec.groups[0].services[1]: 192.168.0
  fields: ['spec.groups[0].services[1]']

- set:
    spec.groups[0].services[1]: 2001:db8::1
  fields: ['spec.groups[0].services[1]']

- set:
    spec.groups[0].services[1]: fe80:::1
  fields: ['spec.groups[0].services[1]']
  api_fields: []

- set:
    spec.groups[0].services[0]: /etc/init.d/ssh
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 192.168.0.300/24
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 192.168.000.001/24
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: fe80::1%eth0/64
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: ::ffff:192.168.0.1/120
  fields: ['spec.groups[0].services[0]']
  api_fields: []

- set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth0/10.255.255.255/x
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 10.0.0.1/
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 10.0.0.1/08
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 10.0.0.1/+8
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 10.0.0.1/255.0.0.0
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 2001:db8::1/129
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 10.0.0.1//eth0
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 0.0.0.0/0
  fields: ['spec.groups[0].services[0]']
  api_fields: []

- set:
    spec.groups[0].services[0]: ::/64
  fields: ['spec.groups[0].services[0]']
  api_fields: []

- set:
    spec.groups[0].services[0]: 127.0.0.1/8
  fields: ['spec.groups[0].services[0]']
  api_fields: []

- set:
    spec.groups[0].services[0]: ::1/128
  fields: ['spec.groups[0].services[0]']
  api_fields: []

- set:
    spec.groups[0].services[0]: 255.255.255.255/32
  fields: ['spec.groups[0].services[0]']
  api_fields: []

- set:
    spec.groups[0].services[0]: ff02::12/64
  fields: ['spec.groups[0].services[0]']
  api_fields: []

- set:
    spec.groups[0].services[0]: 10.0.0.1/8/..
  fields: ['spec.groups[0].services[0]']
  api_fields: []

- set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth 0
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth0:1
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 10.0.0.1/8/lanß
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 10.0.0.1/8//10.255.255.255
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth0/
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth0/ff02::1
  fields: ['spec.groups[0].services[0]']

- set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth0/10.255.255
  fields: ['spec.groups[0].services[0]']

- set:
    spec.mcastGroup: ff01::1
  fields: [spec.mcastGroup]

- set:
    spec.mcastGroup: ''
  fields: [spec.mcastGroup]

- set:
    spec.mcastGroup: 239.1.2
  fields: [spec.mcastGroup]

- set:
    spec.mcastGroup: 0239.1.2.3
  fields: [spec.mcastGroup]

- set:
    spec.mcastGroup: ::ffff:239.1.2.3
  fields: [spec.mcastGroup]

- set:
    spec.mcastGroup: 2001:db8::1
  fields: [spec.mcastGroup]

- set:
    spec.mcastGroup: ff0e::1
  fields: [spec.mcastGroup]

- set:
    spec.mcastGroup: ff02::1%eth0
  fields: [spec.mcastGroup]

- set:
    spec.keepaliveInterval: ''
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: s
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: 1.s
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: .5s
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: 5S
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: 5 s
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: +5s
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: 1e3ms
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: 5000us
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: 1h-59m
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: ٥s
  fields: [spec.keepaliveInterval]

- set:
    spec.keepaliveInterval: '5s

      '
  fields: [spec.keepaliveInterval]

- set:
    spec.interfaces[1]: .
  fields: ['spec.interfaces[1]']

- set:
    spec.interfaces[1]: ..
  fields: ['spec.interfaces[1]']

- set:
    spec.interfaces[1]: eth 0
  fields: ['spec.interfaces[1]']

- set:
    spec.interfaces[1]: eth0/1
  fields: ['spec.interfaces[1]']

- set:
    spec.interfaces[1]: 'eth0

      '
  fields: ['spec.interfaces[1]']

- set:
    spec.interfaces[1]: lanß
  fields: ['spec.interfaces[1]']

- set:
    spec.groups[0].primary: node1.
  fields: ['spec.groups[0].primary']

- set:
    spec.groups[0].primary: -node1
  fields: ['spec.groups[0].primary']

- set:
    spec.groups[0].primary: node..1
  fields: ['spec.groups[0].primary']

- set:
    spec.groups[0].primary: 'node1

      '
  fields: ['spec.groups[0].primary']

- set:
    spec.groups[0].name: -g
  fields: ['spec.groups[0].name']

- set:
    spec.groups[0].name: g_
  fields: ['spec.groups[0].name']

- set:
    spec.groups[0].name: 'g

      '
  fields: ['spec.groups[0].name']

- set:
    spec.groups[0].name: ä
  fields: ['spec.groups[0].name']

- set:
    spec.groups[0].monitors[0]: ff02::1
  fields: ['spec.groups[0].monitors[0]']

- set:
    spec.groups[0].monitors[0]: 0.0.0.0
  fields: ['spec.groups[0].monitors[0]']

- set:
    spec.groups[0].monitors[0]: fe80::1%eth0
  fields: ['spec.groups[0].monitors[0]']

- set:
    spec.groups[0].monitors[0]: 192.168.0.1/24
  fields: ['spec.groups[0].monitors[0]']

- set:
    spec.groups[0].monitors[0]: ::ffff:10.0.0.1
  fields: ['spec.groups[0].monitors[0]']

- set:
    spec.groups[0].monitors[0]: 1.2.3
  fields: ['spec.groups[0].monitors[0]']

- set:
    spec.preSharedSecret: {}
  fields: [spec.preSharedSecret]

- set:
    metadata.name:
      repeat: e
      times: 64
  fields: [metadata.name]
  api_fields: ['<nil>']

- set:
    spec.keepaliveInterval: 999999999h
  fields: [spec.keepaliveInterval]

- set:
    spec.initDeadInterval: 9999999.5m999999999s
  fields: [spec.initDeadInterval]

- set:
    spec.quorum: None
    spec.keepaliveInterval: 10s
    spec.deadInterval: $absent
  fields: [spec.deadInterval, spec.monitorDeadInterval]

- set:
    spec.quorum: None
    spec.keepaliveInterval: null
    spec.deadInterval: 10000
  fields: [spec.deadInterval]

- set:
    spec.initDeadInterval: 0
  fields: [spec.initDeadInterval]
