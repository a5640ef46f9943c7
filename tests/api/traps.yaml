# More invalid objects: common mistakes, and edge cases that CEL, RE2, Go and Python could treat differently.
# The format is that of refused.yaml.

- breaks: 'spec.groups[].services[]:rule=a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'
  set:
    spec.groups[0].services[1]: '@ssh'
  api:
  - 'spec.groups[0].services[1]: Invalid value: "string": a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'
  model:
  - 'spec.groups[0].services[1]: a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'

- breaks: 'spec.groups[].services[]:rule=a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'
  set:
    spec.groups[0].services[1]: ssh;reboot
  api:
  - 'spec.groups[0].services[1]: Invalid value: "string": a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'
  model:
  - 'spec.groups[0].services[1]: a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'

- breaks: 'spec.groups[].services[]:rule=a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'
  set:
    spec.groups[0].services[1]: 'ssh.service '
  api:
  - 'spec.groups[0].services[1]: Invalid value: "string": a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'
  model:
  - 'spec.groups[0].services[1]: a host service is the name of a systemd unit: letters, digits and : _ . \ @ -'

- breaks: 'spec.groups[].services[]:rule=an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'
  set:
    spec.groups[0].services[1]: 192.168.0.300
  api:
  - 'spec.groups[0].services[1]: Invalid value: "string": an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'
  model:
  - 'spec.groups[0].services[1]: an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'

- breaks: 'spec.groups[].services[]:rule=an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'
  set:
    spec.groups[0].services[1]: 192.168.0
  api:
  - 'spec.groups[0].services[1]: Invalid value: "string": an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'
  model:
  - 'spec.groups[0].services[1]: an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'

- breaks: 'spec.groups[].services[]:rule=an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'
  set:
    spec.groups[0].services[1]: 2001:db8::1
  api:
  - 'spec.groups[0].services[1]: Invalid value: "string": an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'
  model:
  - 'spec.groups[0].services[1]: an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'

- breaks: 'spec.groups[].services[]:rule=an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'
  set:
    spec.groups[0].services[1]: fe80:::1
  api:
  - 'spec.groups[0].services[1]: Invalid value: "string": an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'
  model:
  - 'spec.groups[0].services[1]: an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'

- breaks: spec.groups[].services[]:rule=an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address
  set:
    spec.groups[0].services[0]: /etc/init.d/ssh
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'
  model:
  - 'spec.groups[0].services[0]: an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'

- breaks: spec.groups[].services[]:rule=an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address
  set:
    spec.groups[0].services[0]: 192.168.0.300/24
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'
  model:
  - 'spec.groups[0].services[0]: an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'

- breaks: spec.groups[].services[]:rule=an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address
  set:
    spec.groups[0].services[0]: 192.168.000.001/24
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'
  model:
  - 'spec.groups[0].services[0]: an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'

- breaks: spec.groups[].services[]:rule=an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address
  set:
    spec.groups[0].services[0]: fe80::1%eth0/64
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'
  model:
  - 'spec.groups[0].services[0]: an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'

- breaks: spec.groups[].services[]:rule=an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address
  set:
    spec.groups[0].services[0]: ::ffff:192.168.0.1/120
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'
  model:
  - 'spec.groups[0].services[0]: an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'

- breaks: spec.groups[].services[]:rule=an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address
  set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth0/10.255.255.255/x
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'
  model:
  - 'spec.groups[0].services[0]: an IP service is ADDRESS/PREFIX[/INTERFACE[/BROADCAST]] and must begin with an IPv4 or IPv6 address'

- breaks: 'spec.groups[].services[]:rule=PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  set:
    spec.groups[0].services[0]: 10.0.0.1/
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  model:
  - 'spec.groups[0].services[0]: PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'

- breaks: 'spec.groups[].services[]:rule=PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  set:
    spec.groups[0].services[0]: 10.0.0.1/08
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  model:
  - 'spec.groups[0].services[0]: PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'

- breaks: 'spec.groups[].services[]:rule=PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  set:
    spec.groups[0].services[0]: 10.0.0.1/+8
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  model:
  - 'spec.groups[0].services[0]: PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'

- breaks: 'spec.groups[].services[]:rule=PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  set:
    spec.groups[0].services[0]: 10.0.0.1/255.0.0.0
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  model:
  - 'spec.groups[0].services[0]: PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'

- breaks: 'spec.groups[].services[]:rule=PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  set:
    spec.groups[0].services[0]: 2001:db8::1/129
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  model:
  - 'spec.groups[0].services[0]: PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'

- breaks: 'spec.groups[].services[]:rule=PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  set:
    spec.groups[0].services[0]: 10.0.0.1//eth0
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'
  model:
  - 'spec.groups[0].services[0]: PREFIX must be a prefix length: 0 to 32 for IPv4, 0 to 128 for IPv6'

- breaks: 'spec.groups[].services[]:rule=ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  set:
    spec.groups[0].services[0]: 0.0.0.0/0
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  model:
  - 'spec.groups[0].services[0]: ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'

- breaks: 'spec.groups[].services[]:rule=ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  set:
    spec.groups[0].services[0]: ::/64
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  model:
  - 'spec.groups[0].services[0]: ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'

- breaks: 'spec.groups[].services[]:rule=ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  set:
    spec.groups[0].services[0]: 127.0.0.1/8
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  model:
  - 'spec.groups[0].services[0]: ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'

- breaks: 'spec.groups[].services[]:rule=ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  set:
    spec.groups[0].services[0]: ::1/128
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  model:
  - 'spec.groups[0].services[0]: ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'

- breaks: 'spec.groups[].services[]:rule=ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  set:
    spec.groups[0].services[0]: 255.255.255.255/32
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  model:
  - 'spec.groups[0].services[0]: ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'

- breaks: 'spec.groups[].services[]:rule=ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  set:
    spec.groups[0].services[0]: ff02::12/64
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'
  model:
  - 'spec.groups[0].services[0]: ADDRESS must be a unicast address that a router can hold: not 0.0.0.0, ::, loopback, multicast or 255.255.255.255'

- breaks: 'spec.groups[].services[]:rule=INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  set:
    spec.groups[0].services[0]: 10.0.0.1/8/..
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.groups[0].services[0]: INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'

- breaks: 'spec.groups[].services[]:rule=INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth 0
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.groups[0].services[0]: INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'

- breaks: 'spec.groups[].services[]:rule=INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth0:1
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.groups[0].services[0]: INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'

- breaks: 'spec.groups[].services[]:rule=INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  set:
    spec.groups[0].services[0]: 10.0.0.1/8/lanß
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.groups[0].services[0]: INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'

- breaks: 'spec.groups[].services[]:rule=INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  set:
    spec.groups[0].services[0]: 10.0.0.1/8//10.255.255.255
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.groups[0].services[0]: INTERFACE must be an interface''s name: 1 to 127 printable ASCII characters without / and :'

- breaks: spec.groups[].services[]:rule=BROADCAST must be an IPv4 address, and only an IPv4 service has one
  set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth0/
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": BROADCAST must be an IPv4 address, and only an IPv4 service has one'
  model:
  - 'spec.groups[0].services[0]: BROADCAST must be an IPv4 address, and only an IPv4 service has one'

- breaks: spec.groups[].services[]:rule=BROADCAST must be an IPv4 address, and only an IPv4 service has one
  set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth0/ff02::1
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": BROADCAST must be an IPv4 address, and only an IPv4 service has one'
  model:
  - 'spec.groups[0].services[0]: BROADCAST must be an IPv4 address, and only an IPv4 service has one'

- breaks: spec.groups[].services[]:rule=BROADCAST must be an IPv4 address, and only an IPv4 service has one
  set:
    spec.groups[0].services[0]: 10.0.0.1/8/eth0/10.255.255
  api:
  - 'spec.groups[0].services[0]: Invalid value: "string": BROADCAST must be an IPv4 address, and only an IPv4 service has one'
  model:
  - 'spec.groups[0].services[0]: BROADCAST must be an IPv4 address, and only an IPv4 service has one'

- breaks: 'spec.mcastGroup:rule=mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  set:
    spec.mcastGroup: ff01::1
  api:
  - 'spec.mcastGroup: Invalid value: "string": mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  model:
  - 'spec.mcastGroup: mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'

- breaks: 'spec.mcastGroup:rule=mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  set:
    spec.mcastGroup: ''
  api:
  - 'spec.mcastGroup: Invalid value: "string": mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  model:
  - 'spec.mcastGroup: mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'

- breaks: 'spec.mcastGroup:rule=mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  set:
    spec.mcastGroup: 239.1.2
  api:
  - 'spec.mcastGroup: Invalid value: "string": mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  model:
  - 'spec.mcastGroup: mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'

- breaks: 'spec.mcastGroup:rule=mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  set:
    spec.mcastGroup: 0239.1.2.3
  api:
  - 'spec.mcastGroup: Invalid value: "string": mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  model:
  - 'spec.mcastGroup: mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'

- breaks: 'spec.mcastGroup:rule=mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  set:
    spec.mcastGroup: ::ffff:239.1.2.3
  api:
  - 'spec.mcastGroup: Invalid value: "string": mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  model:
  - 'spec.mcastGroup: mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'

- breaks: 'spec.mcastGroup:rule=mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  set:
    spec.mcastGroup: 2001:db8::1
  api:
  - 'spec.mcastGroup: Invalid value: "string": mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  model:
  - 'spec.mcastGroup: mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'

- breaks: 'spec.mcastGroup:rule=mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  set:
    spec.mcastGroup: ff0e::1
  api:
  - 'spec.mcastGroup: Invalid value: "string": mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  model:
  - 'spec.mcastGroup: mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'

- breaks: 'spec.mcastGroup:rule=mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  set:
    spec.mcastGroup: ff02::1%eth0
  api:
  - 'spec.mcastGroup: Invalid value: "string": mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
  model:
  - 'spec.mcastGroup: mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: ''
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: s
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: 1.s
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: .5s
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: 5S
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: 5 s
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: +5s
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: 1e3ms
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: 5000us
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: 1h-59m
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: ٥s
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
  set:
    spec.keepaliveInterval: '5s

      '
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)'

- breaks: 'spec.interfaces[]:rule=an interface''s name is 1 to 127 printable ASCII characters without / and :'
  set:
    spec.interfaces[1]: .
  api:
  - 'spec.interfaces[1]: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.interfaces[1]: an interface''s name is 1 to 127 printable ASCII characters without / and :'

- breaks: 'spec.interfaces[]:rule=an interface''s name is 1 to 127 printable ASCII characters without / and :'
  set:
    spec.interfaces[1]: ..
  api:
  - 'spec.interfaces[1]: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.interfaces[1]: an interface''s name is 1 to 127 printable ASCII characters without / and :'

- breaks: 'spec.interfaces[]:rule=an interface''s name is 1 to 127 printable ASCII characters without / and :'
  set:
    spec.interfaces[1]: eth 0
  api:
  - 'spec.interfaces[1]: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.interfaces[1]: an interface''s name is 1 to 127 printable ASCII characters without / and :'

- breaks: 'spec.interfaces[]:rule=an interface''s name is 1 to 127 printable ASCII characters without / and :'
  set:
    spec.interfaces[1]: eth0/1
  api:
  - 'spec.interfaces[1]: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.interfaces[1]: an interface''s name is 1 to 127 printable ASCII characters without / and :'

- breaks: 'spec.interfaces[]:rule=an interface''s name is 1 to 127 printable ASCII characters without / and :'
  set:
    spec.interfaces[1]: 'eth0

      '
  api:
  - 'spec.interfaces[1]: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.interfaces[1]: an interface''s name is 1 to 127 printable ASCII characters without / and :'

- breaks: 'spec.interfaces[]:rule=an interface''s name is 1 to 127 printable ASCII characters without / and :'
  set:
    spec.interfaces[1]: lanß
  api:
  - 'spec.interfaces[1]: Invalid value: "string": an interface''s name is 1 to 127 printable ASCII characters without / and :'
  model:
  - 'spec.interfaces[1]: an interface''s name is 1 to 127 printable ASCII characters without / and :'

- breaks: spec.groups[].primary:rule=a node's name is lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
  set:
    spec.groups[0].primary: node1.
  api:
  - 'spec.groups[0].primary: Invalid value: "string": a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'
  model:
  - 'spec.groups[0].primary: a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'

- breaks: spec.groups[].primary:rule=a node's name is lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
  set:
    spec.groups[0].primary: -node1
  api:
  - 'spec.groups[0].primary: Invalid value: "string": a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'
  model:
  - 'spec.groups[0].primary: a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'

- breaks: spec.groups[].primary:rule=a node's name is lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
  set:
    spec.groups[0].primary: node..1
  api:
  - 'spec.groups[0].primary: Invalid value: "string": a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'
  model:
  - 'spec.groups[0].primary: a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'

- breaks: spec.groups[].primary:rule=a node's name is lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
  set:
    spec.groups[0].primary: 'node1

      '
  api:
  - 'spec.groups[0].primary: Invalid value: "string": a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'
  model:
  - 'spec.groups[0].primary: a node''s name is lower-case letters, digits, ''-'' and ''.'', as kubectl get nodes prints it'

- breaks: spec.groups[].name:rule=a group's name is letters, digits, '-' and '_', with a letter or digit at both ends
  set:
    spec.groups[0].name: -g
  api:
  - 'spec.groups[0].name: Invalid value: "string": a group''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'
  model:
  - 'spec.groups[0].name: a group''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'

- breaks: spec.groups[].name:rule=a group's name is letters, digits, '-' and '_', with a letter or digit at both ends
  set:
    spec.groups[0].name: g_
  api:
  - 'spec.groups[0].name: Invalid value: "string": a group''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'
  model:
  - 'spec.groups[0].name: a group''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'

- breaks: spec.groups[].name:rule=a group's name is letters, digits, '-' and '_', with a letter or digit at both ends
  set:
    spec.groups[0].name: 'g

      '
  api:
  - 'spec.groups[0].name: Invalid value: "string": a group''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'
  model:
  - 'spec.groups[0].name: a group''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'

- breaks: spec.groups[].name:rule=a group's name is letters, digits, '-' and '_', with a letter or digit at both ends
  set:
    spec.groups[0].name: ä
  api:
  - 'spec.groups[0].name: Invalid value: "string": a group''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'
  model:
  - 'spec.groups[0].name: a group''s name is letters, digits, ''-'' and ''_'', with a letter or digit at both ends'

- breaks: spec.groups[].monitors[]:rule=a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)
  set:
    spec.groups[0].monitors[0]: ff02::1
  api:
  - 'spec.groups[0].monitors[0]: Invalid value: "string": a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'
  model:
  - 'spec.groups[0].monitors[0]: a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'

- breaks: spec.groups[].monitors[]:rule=a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)
  set:
    spec.groups[0].monitors[0]: 0.0.0.0
  api:
  - 'spec.groups[0].monitors[0]: Invalid value: "string": a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'
  model:
  - 'spec.groups[0].monitors[0]: a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'

- breaks: spec.groups[].monitors[]:rule=a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)
  set:
    spec.groups[0].monitors[0]: fe80::1%eth0
  api:
  - 'spec.groups[0].monitors[0]: Invalid value: "string": a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'
  model:
  - 'spec.groups[0].monitors[0]: a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'

- breaks: spec.groups[].monitors[]:rule=a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)
  set:
    spec.groups[0].monitors[0]: 192.168.0.1/24
  api:
  - 'spec.groups[0].monitors[0]: Invalid value: "string": a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'
  model:
  - 'spec.groups[0].monitors[0]: a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'

- breaks: spec.groups[].monitors[]:rule=a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)
  set:
    spec.groups[0].monitors[0]: ::ffff:10.0.0.1
  api:
  - 'spec.groups[0].monitors[0]: Invalid value: "string": a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'
  model:
  - 'spec.groups[0].monitors[0]: a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'

- breaks: spec.groups[].monitors[]:rule=a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)
  set:
    spec.groups[0].monitors[0]: 1.2.3
  api:
  - 'spec.groups[0].monitors[0]: Invalid value: "string": a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'
  model:
  - 'spec.groups[0].monitors[0]: a monitor is the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)'

- breaks: spec.preSharedSecret:rule=exactly one of value and secretKeyRef must be set
  set:
    spec.preSharedSecret: {}
  api:
  - 'spec.preSharedSecret: Invalid value: "object": exactly one of value and secretKeyRef must be set'
  model:
  - 'spec.preSharedSecret: exactly one of value and secretKeyRef must be set'

- breaks: :rule=the name of a VyosCluster must be 1 to 63 lower-case letters, digits and '-' (no dots)
  set:
    metadata.name:
      repeat: e
      times: 64
  api:
  - '<nil>: Invalid value: "object": the name of a VyosCluster must be 1 to 63 lower-case letters, digits and ''-'' (no dots)'
  model:
  - 'metadata.name: the name of a VyosCluster must be 1 to 63 lower-case letters, digits and ''-'' (no dots)'

- breaks: spec.keepaliveInterval:rule=keepaliveInterval must be at least 10ms and less than 30s
  set:
    spec.keepaliveInterval: 999999999h
  api:
  - 'spec.keepaliveInterval: Invalid value: "": keepaliveInterval must be less than 30s, not 999999999h'
  model:
  - 'spec.keepaliveInterval: keepaliveInterval must be less than 30s, not 999999999h'

- breaks: spec.initDeadInterval:rule=initDeadInterval must be at most 24h
  set:
    spec.initDeadInterval: 9999999.5m999999999s
  api:
  - 'spec.initDeadInterval: Invalid value: "": initDeadInterval must be at most 24h, not 9999999.5m999999999s'
  model:
  - 'spec.initDeadInterval: initDeadInterval must be at most 24h, not 9999999.5m999999999s'

- breaks: spec:rule=deadInterval must be more than twice keepaliveInterval; with a quorum, at least twice plus 3s
  set:
    spec.quorum: None
    spec.keepaliveInterval: 10s
    spec.deadInterval: $absent
  api:
  - 'spec.deadInterval: Invalid value: "object": deadInterval (20s) must be more than twice keepaliveInterval (10s); a number without a unit means milliseconds'
  - 'spec.monitorDeadInterval: Invalid value: "object": monitorDeadInterval (20000) must be more than twice keepaliveInterval (10s); a number without a unit means milliseconds'
  model:
  - 'spec.deadInterval: deadInterval (20s) must be more than twice keepaliveInterval (10s); a number without a unit means milliseconds'
  - 'spec.monitorDeadInterval: monitorDeadInterval (20000) must be more than twice keepaliveInterval (10s); a number without a unit means milliseconds'

- breaks: spec:rule=deadInterval must be more than twice keepaliveInterval; with a quorum, at least twice plus 3s
  set:
    spec.quorum: None
    spec.keepaliveInterval: null
    spec.deadInterval: 10000
  api:
  - 'spec.deadInterval: Invalid value: "object": deadInterval (10000) must be more than twice keepaliveInterval (5s); a number without a unit means milliseconds'
  model:
  - 'spec.deadInterval: deadInterval (10000) must be more than twice keepaliveInterval (5s); a number without a unit means milliseconds'

- breaks: spec:rule=initDeadInterval must not be less than deadInterval
  set:
    spec.initDeadInterval: 0
  api:
  - 'spec.initDeadInterval: Invalid value: "object": initDeadInterval (0) must not be less than deadInterval (20s); a number without a unit means milliseconds'
  model:
  - 'spec.initDeadInterval: initDeadInterval (0) must not be less than deadInterval (20s); a number without a unit means milliseconds'
