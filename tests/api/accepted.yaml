# Valid objects, which the CRD and the models accept: values at every limit, and common spellings. The format is that of refused.yaml.
- {}
# optional fields left out, or null: null takes the default
- {spec.announcements: $absent, spec.port: $absent, spec.ttl: $absent, spec.onCordon: $absent, spec.fence: $absent}
- {spec.keepaliveInterval: null, spec.deadInterval: null, spec.monitorDeadInterval: null, spec.initDeadInterval: null}
- {spec.mcastGroup: null, spec.port: null, spec.ttl: null, spec.unicast: null, spec.onCordon: null, spec.fence: null}
- {spec.placement: null, spec.paused: null}
- {spec.placement: Spread, spec.paused: true}
- {spec.quorum: null, spec.conflictPolicy: null}
- {spec.quorum: Majority, spec.keepaliveInterval: 1s, spec.deadInterval: 5s}
- {spec.announcements: null}
- {spec.announcements: {}}
- {spec.announcements: {count: null, interval: null, refresh: null}}
- {spec.preSharedSecret.value: null}
- {spec.preSharedSecret: {value: S3cr#t}}
- {spec.preSharedSecret: {value: S3cr#t, secretKeyRef: null}}
- {"spec.groups[0].autoFailback": null, "spec.groups[0].failbackDelay": null}
- {"spec.groups[0].monitors": null, "spec.groups[0].maintenance": null}
- {"spec.groups[0].monitors": [], "spec.groups[0].maintenance": []}
# names
- {metadata.name: e}
- {metadata.name: 0-0}
- {metadata.name: {repeat: e, times: 63}}
- {spec.interfaces: [eth0]}
- {spec.interfaces: {numbered: "eth%d", times: 8}}
- {"spec.interfaces[1]": {repeat: e, times: 127}}
- {"spec.interfaces[1]": "eth0.100"}
- {"spec.interfaces[1]": "br-lan@x~!$%&'()"}
- {"spec.groups[0].name": g}
- {"spec.groups[0].name": My-Group_1}
- {"spec.groups[0].name": {repeat: g, times: 63}}
- {"spec.groups[0].primary": "10"}
- {"spec.groups[0].primary": node1.lan.example}
- {"spec.groups[0].primary": {repeat: n, times: 253}}
- {"spec.groups[0].secondaries": [node2], "spec.groups[0].maintenance": [node1, node2]}
- {"spec.groups[0].secondaries": {numbered: "n%d", times: 31}, "spec.groups[0].maintenance": {numbered: "n%d", times: 31},
   "spec.groups[0].checks[4].members": {numbered: "n%d", times: 31}}
- {spec.preSharedSecret.secretKeyRef.name: {repeat: s, times: 253}, spec.preSharedSecret.secretKeyRef.key: {repeat: k, times: 253}}
- {spec.preSharedSecret.secretKeyRef.key: ..a_B-1}
- {spec.preSharedSecret: {value: " "}}
- {spec.preSharedSecret: {value: {repeat: ß, times: 256}}}
# numbers
- {spec.port: 1, spec.ttl: 1, spec.announcements.count: 1}
- {spec.port: 65535, spec.ttl: 255, spec.announcements.count: 100}
# durations
- {spec.quorum: None, spec.keepaliveInterval: 10, spec.deadInterval: 21}
- {spec.quorum: None, spec.keepaliveInterval: 10ms, spec.deadInterval: 0.021s}
- {spec.quorum: None, spec.keepaliveInterval: 9999ms, spec.deadInterval: 20s}
- {spec.deadInterval: 29999, spec.monitorDeadInterval: 29.999s}
- {spec.initDeadInterval: 20s}
- {spec.initDeadInterval: 20000}
- {spec.initDeadInterval: 86400000}
- {spec.initDeadInterval: 23h59m59s1000ms}
- {spec.initDeadInterval: 0.5h}
- {spec.initDeadInterval: 5s5s5s5s5s5s5s5s5s5s}
- {spec.announcements: {interval: 10ms, refresh: 1s}}
- {spec.announcements: {interval: 1m, refresh: 24h}}
- {"spec.groups[0].failbackDelay": 0}
- {"spec.groups[0].failbackDelay": 0s}
- {"spec.groups[0].failbackDelay": 1440m}
# addresses
- {spec.mcastGroup: 239.0.0.0}
- {spec.mcastGroup: 239.255.255.255}
- {spec.mcastGroup: "ff02::1"}
- {spec.mcastGroup: "FF15::1"}
- {spec.mcastGroup: "ff02:0:0:0:0:0:0:1"}
- {"spec.groups[0].monitors": {numbered: "192.168.0.%d", times: 16}}
- {"spec.groups[0].monitors[0]": "::1.2.3.4"}
- {"spec.groups[0].services": {numbered: "10.0.%d.1/24", times: 32}}
- {"spec.groups[0].services[0]": 10.0.0.1/0}
- {"spec.groups[0].services[0]": 10.0.0.1/32}
- {"spec.groups[0].services[0]": 10.0.0.0/31}
- {"spec.groups[0].services[0]": 10.0.0.0/32}
- {"spec.groups[0].services[0]": 169.254.0.1/16/eth0/169.254.255.255}
- {"spec.groups[0].services[0]": 10.0.0.1/8/enP29669p19s0f1np1}
- {"spec.groups[0].services[0]": "2001:DB8::1/128"}
- {"spec.groups[0].services[0]": "2001:db8::/127/eth0"}
- {"spec.groups[0].services[0]": "fe80::1/64/eth0"}
- {"spec.groups[0].services[0]": "1:2:3:4:5:6:7:8/64"}
# units
- {"spec.groups[0].services[1]": dhcpd.service}
- {"spec.groups[0].services[1]": 'openvpn@site\x2db.service'}
- {"spec.groups[0].services[1]": a.b:c}
- {"spec.groups[0].services[1]": {repeat: s, times: 128}}
# routes, rules and connection sync
- {"spec.groups[0].routes": null, "spec.groups[0].rules": null, "spec.groups[0].connectionSync": null}
- {"spec.groups[0].connectionSync": {}}
- {"spec.groups[0].routes[0]": {to: "::/0", via: "fe80::1", interface: eth0}}
- {"spec.groups[0].routes[0]": {to: 10.1.2.3, interface: wg0, metric: 4294967295, table: 4294967295}}
- {"spec.groups[0].rules[0]": {mark: 4294967295, table: 1}}
