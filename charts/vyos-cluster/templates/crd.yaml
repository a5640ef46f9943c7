{{- if .Values.crds.enabled }}
# Generated from api/src/vyos_api by `make generate`; do not edit.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: vyosclusters.cluster.vyos.io
  labels:
    {{- include "vyos-cluster.labels" (list . "crd") | nindent 4 }}
  {{- if .Values.crds.keep }}
  annotations:
    helm.sh/resource-policy: keep
  {{- end }}
spec:
  group: cluster.vyos.io
  scope: Cluster
  names:
    plural: vyosclusters
    singular: vyoscluster
    kind: VyosCluster
    listKind: VyosClusterList
    shortNames:
    - vyc
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources:
      status: {}
    additionalPrinterColumns:
    - name: Owners
      type: string
      jsonPath: '.status.owners'
      description: group=owner
    - name: Ready
      type: string
      jsonPath: '.status.conditions[?(@.type=="Ready")].status'
      description: each group's owner serves it with the newest spec
    - name: Failover-Ready
      type: string
      jsonPath: '.status.conditions[?(@.type=="FailoverReady")].status'
      description: each standby could take over
    - name: Members
      type: string
      jsonPath: '.status.members'
      description: ready/all
    - name: Reason
      type: string
      jsonPath: '.status.conditions[?(@.type=="Ready")].reason'
      description: the most important reason of all conditions
    - name: Available
      type: string
      jsonPath: '.status.conditions[?(@.type=="Available")].status'
      priority: 1
      description: every group has exactly one owner, seen by every living member
    - name: Addresses
      type: string
      jsonPath: '.status.addresses'
      priority: 1
      description: the shared addresses; +N counts those that are left out
    - name: Keepalive
      type: string
      jsonPath: '.spec.keepaliveInterval'
      priority: 1
      description: keepaliveInterval
    - name: Dead
      type: string
      jsonPath: '.spec.deadInterval'
      priority: 1
      description: deadInterval
    - name: Interfaces
      type: string
      jsonPath: '.spec.interfaces'
      priority: 1
      description: interfaces that carry heartbeats
    - name: Age
      type: date
      jsonPath: '.metadata.creationTimestamp'
    - name: Message
      type: string
      jsonPath: '.status.conditions[?(@.type=="Ready")].message'
      priority: 1
      description: the cause and the fix
    schema:
      openAPIV3Schema:
        description: Linux routers or servers that share addresses and services, with automatic failover. Not made by VyOS.
        properties:
          apiVersion:
            type: string
            description: cluster.vyos.io/v1alpha1
          kind:
            type: string
            description: VyosCluster
          metadata:
            type: object
          spec:
            description: The desired state.
            properties:
              interfaces:
                description: The network interfaces that carry heartbeats, by name or alternative name.
                items:
                  maxLength: 127
                  minLength: 1
                  type: string
                  x-kubernetes-validations:
                  - message: 'an interface name must have 1 to 127 printable ASCII characters without / and :'
                    reason: FieldValueInvalid
                    rule: self.matches('^[!-.0-9;-~]{1,127}$') && !(self in ['.', '..'])
                maxItems: 8
                minItems: 1
                type: array
                x-kubernetes-list-type: atomic
                x-kubernetes-validations:
                - message: interfaces must not repeat
                  messageExpression: '''interfaces must not repeat: '' + self.filter(x, !self.exists_one(y, x == y))[0] + '' occurs twice'''
                  reason: FieldValueInvalid
                  rule: self.all(x, self.exists_one(y, x == y))
              keepaliveInterval:
                anyOf:
                - type: integer
                - type: string
                default: '5s'
                description: 'Time between heartbeats: a Go duration, or a number of milliseconds.'
                maxLength: 20
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: keepaliveInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
                  reason: FieldValueInvalid
                  rule: '(type(self) == int ? self >= 0 && self <= 86400000 : self.size() <= 20 && self.matches(''^(\\d+ms|\\d+(\\.\\d{1,3})?[smh])+$''))'
                - message: keepaliveInterval must be at least 10ms and less than 30s
                  messageExpression: '''keepaliveInterval must be '' + ((type(self) == int ? self >= 10 : self.matches(''\\d{7}\\D'') || duration(self) >= duration(''10ms'')) ? ''less than 30s'' : ''at least 10ms'') + '', not '' + string(self)'
                  reason: FieldValueInvalid
                  rule: 'type(self) == int ? self < 0 || self > 86400000 || self >= 10 && self < 30000 : self.size() <= 20 && self.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'') ? duration(self) >= duration(''10ms'') && duration(self) < duration(''30s'') : !self.matches(''\\d{7}\\D'')'
              deadInterval:
                anyOf:
                - type: integer
                - type: string
                default: '20s'
                description: A member that sends no heartbeats for this long is considered dead. Must be more than twice keepaliveInterval.
                maxLength: 20
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: deadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
                  reason: FieldValueInvalid
                  rule: '(type(self) == int ? self >= 0 && self <= 86400000 : self.size() <= 20 && self.matches(''^(\\d+ms|\\d+(\\.\\d{1,3})?[smh])+$''))'
                - message: deadInterval must be less than 30s
                  messageExpression: '''deadInterval must be '' + ''less than 30s'' + '', not '' + string(self)'
                  reason: FieldValueInvalid
                  rule: 'type(self) == int ? self < 0 || self > 86400000 || self < 30000 : self.size() <= 20 && self.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'') ? duration(self) < duration(''30s'') : !self.matches(''\\d{7}\\D'')'
              fastTakeover:
                description: Lets the standby take over before deadInterval if the owner's kernel stops replying to pings, as after a power failure. {} turns it on. It needs two members, two independent interfaces, and no quorum (docs/tuning.md). Experimental (docs/stability.md).
                properties:
                  timeout:
                    anyOf:
                    - type: integer
                    - type: string
                    default: '100ms'
                    description: How long the owner's kernel may be silent, from 20ms to half of deadInterval. Virtual machines need 300ms or more.
                    maxLength: 20
                    maximum: 86400000
                    minimum: 0
                    pattern: '^([0-9]+ms|[0-9]+(\.[0-9]{1,3})?[smh])+$'
                    x-kubernetes-int-or-string: true
                type: object
              monitorDeadInterval:
                anyOf:
                - type: integer
                - type: string
                default: '20s'
                description: A monitor that does not reply for this long is considered unreachable. Must be more than twice keepaliveInterval.
                maxLength: 20
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: monitorDeadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
                  reason: FieldValueInvalid
                  rule: '(type(self) == int ? self >= 0 && self <= 86400000 : self.size() <= 20 && self.matches(''^(\\d+ms|\\d+(\\.\\d{1,3})?[smh])+$''))'
                - message: monitorDeadInterval must be less than 30s
                  messageExpression: '''monitorDeadInterval must be '' + ''less than 30s'' + '', not '' + string(self)'
                  reason: FieldValueInvalid
                  rule: 'type(self) == int ? self < 0 || self > 86400000 || self < 30000 : self.size() <= 20 && self.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'') ? duration(self) < duration(''30s'') : !self.matches(''\\d{7}\\D'')'
              initDeadInterval:
                anyOf:
                - type: integer
                - type: string
                default: '30s'
                description: How long a member that has just started, or whose heartbeat links have returned, waits for the other members before it claims a group. Must be at least deadInterval, and as long as a switch may block a port.
                maxLength: 20
                x-kubernetes-int-or-string: true
                x-kubernetes-validations:
                - message: initDeadInterval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
                  reason: FieldValueInvalid
                  rule: '(type(self) == int ? self >= 0 && self <= 86400000 : self.size() <= 20 && self.matches(''^(\\d+ms|\\d+(\\.\\d{1,3})?[smh])+$''))'
                - message: initDeadInterval must be at most 24h
                  messageExpression: '''initDeadInterval must be '' + ''at most 24h'' + '', not '' + string(self)'
                  reason: FieldValueInvalid
                  rule: 'type(self) == int ? self < 0 || self > 86400000 || self <= 86400000 : self.size() <= 20 && self.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'') ? duration(self) <= duration(''24h'') : !self.matches(''\\d{7}\\D'')'
              mcastGroup:
                default: '239.251.252.253'
                description: 'The multicast group for heartbeats: an IPv4 group in 239.0.0.0/8, or an IPv6 group in ff02:: to ff05::.'
                maxLength: 45
                type: string
                x-kubernetes-validations:
                - message: 'mcastGroup must be an IPv4 address in 239.0.0.0/8, or an IPv6 multicast address of link-local to site scope (ff02:: to ff05::)'
                  reason: FieldValueInvalid
                  rule: 'isIP(self) && (ip(self).family() == 4 ? cidr(''239.0.0.0/8'').containsIP(ip(self)) : self.matches(''^[fF][fF][0-9a-fA-F][2-5]:''))'
              port:
                default: 694
                description: The UDP port for heartbeats, and the TCP port for connectionSync. IANA assigned the default to ha-cluster.
                maximum: 65535
                minimum: 1
                type: integer
              ttl:
                default: 1
                description: The TTL of multicast heartbeats. With 1, routers do not forward them to other networks.
                maximum: 255
                minimum: 1
                type: integer
              announcements:
                description: How the owner announces its addresses.
                properties:
                  count:
                    default: 5
                    description: Number of announcements after a move. The first is sent immediately.
                    maximum: 100
                    minimum: 1
                    type: integer
                  interval:
                    anyOf:
                    - type: integer
                    - type: string
                    default: '200ms'
                    description: Time between the announcements after a move. Linux clients ignore a second change of an ARP entry within one second (locktime), so count times interval should be longer than that.
                    maxLength: 20
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: interval must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
                      reason: FieldValueInvalid
                      rule: '(type(self) == int ? self >= 0 && self <= 86400000 : self.size() <= 20 && self.matches(''^(\\d+ms|\\d+(\\.\\d{1,3})?[smh])+$''))'
                    - message: interval must be at least 10ms and at most 1m
                      messageExpression: '''interval must be '' + ((type(self) == int ? self >= 10 : self.matches(''\\d{7}\\D'') || duration(self) >= duration(''10ms'')) ? ''at most 1m'' : ''at least 10ms'') + '', not '' + string(self)'
                      reason: FieldValueInvalid
                      rule: 'type(self) == int ? self < 0 || self > 86400000 || self >= 10 && self <= 60000 : self.size() <= 20 && self.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'') ? duration(self) >= duration(''10ms'') && duration(self) <= duration(''1m'') : !self.matches(''\\d{7}\\D'')'
                  refresh:
                    anyOf:
                    - type: integer
                    - type: string
                    default: '60s'
                    description: Interval at which the owner repeats the announcement for as long as it has the address.
                    maxLength: 20
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: refresh must be a duration such as 300ms, 20s or 1m30s, or a whole number of milliseconds (without quotes)
                      reason: FieldValueInvalid
                      rule: '(type(self) == int ? self >= 0 && self <= 86400000 : self.size() <= 20 && self.matches(''^(\\d+ms|\\d+(\\.\\d{1,3})?[smh])+$''))'
                    - message: refresh must be at least 1s and at most 24h
                      messageExpression: '''refresh must be '' + ((type(self) == int ? self >= 1000 : self.matches(''\\d{7}\\D'') || duration(self) >= duration(''1s'')) ? ''at most 24h'' : ''at least 1s'') + '', not '' + string(self)'
                      reason: FieldValueInvalid
                      rule: 'type(self) == int ? self < 0 || self > 86400000 || self >= 1000 && self <= 86400000 : self.size() <= 20 && self.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'') ? duration(self) >= duration(''1s'') && duration(self) <= duration(''24h'') : !self.matches(''\\d{7}\\D'')'
                type: object
                default: {}
              onCordon:
                default: Ignore
                description: 'What a cordoned node does with its groups. Ignore: it keeps them. Standby: it hands them over.'
                enum:
                - Ignore
                - Standby
                type: string
              unicast:
                default: false
                description: Whether heartbeats are also sent by unicast to the members' node addresses, for networks that drop multicast.
                type: boolean
              unicastAddresses:
                default: []
                description: The members' own addresses on heartbeat interfaces. An interface that is listed here carries heartbeats by unicast between these addresses, instead of by multicast.
                items:
                  description: A member's own IP address on one heartbeat interface.
                  properties:
                    node:
                      description: The name of the member's node.
                      maxLength: 253
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: a node name must consist of lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
                        reason: FieldValueInvalid
                        rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                    interface:
                      description: The heartbeat interface; one of spec.interfaces.
                      maxLength: 127
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: 'an interface name must have 1 to 127 printable ASCII characters without / and :'
                        reason: FieldValueInvalid
                        rule: self.matches('^[!-.0-9;-~]{1,127}$') && !(self in ['.', '..'])
                    address:
                      description: The IP address from which the member sends heartbeats, and at which it receives them.
                      maxLength: 45
                      type: string
                      x-kubernetes-validations:
                      - message: address must be a member's own IPv4 or IPv6 address, without prefix length, and not link-local
                        reason: FieldValueInvalid
                        rule: isIP(self) && ip(self).isGlobalUnicast()
                  required:
                  - node
                  - interface
                  - address
                  type: object
                maxItems: 512
                type: array
                x-kubernetes-list-type: atomic
              fence:
                description: 'What stops an owner from replying on its addresses if both processes of its agent die, as in a killed container. None: nothing, until the agent restarts, or for at most 30 s. Lifetime: the addresses expire before another member takes over; their frequent renewals disturb daemons such as ntpd and radvd. Nftables: the node drops packets for the addresses. Default: None without a quorum, and Lifetime with one.'
                enum:
                - None
                - Lifetime
                - Nftables
                type: string
              placement:
                default: Ordered
                description: 'How each group ranks its members. Ordered: the primary, then the secondaries in their order. Spread: an order in which each member gets about the same number of groups, even after the loss of a member. Spread is experimental (docs/stability.md).'
                enum:
                - Ordered
                - Spread
                type: string
              paused:
                default: false
                description: Whether the operator stops applying changes to the spec. The members keep their configuration, and fail over as usual.
                type: boolean
              quorum:
                default: None
                description: 'Which side of a network partition may own groups. None: each side. Majority: only the side with more than half of the members. Witness: like Majority, but if the number of members is even, the Kubernetes API decides between two equal sides. Use Witness for two members. Witness is experimental (docs/stability.md).'
                enum:
                - None
                - Majority
                - Witness
                type: string
              conflictPolicy:
                default: Refuse
                description: 'What happens if another host on the LAN has a shared address that no member has had before. Refuse: the host keeps it, and the owner of the group adds it when it is free. Report: the owner adds it anyway, and reports the conflict.'
                enum:
                - Refuse
                - Report
                type: string
              ignoredChains:
                description: Tables, chains, sets and maps of nftables that may differ between the members of a gateway, as NAME or TABLE/NAME, with * for any text. Those of Kubernetes, the common network plugins, fail2ban and the like are always ignored.
                items:
                  maxLength: 256
                  minLength: 1
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              preSharedSecret:
                description: The secret that authenticates heartbeats.
                properties:
                  value:
                    description: 'The secret itself. Use this only for tests: everyone who can read this resource can read the secret.'
                    maxLength: 256
                    minLength: 1
                    type: string
                  secretKeyRef:
                    description: The Secret that contains the secret (recommended).
                    properties:
                      name:
                        description: The name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: a Secret name must consist of lower-case letters, digits, '-' and '.'
                          reason: FieldValueInvalid
                          rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                      key:
                        description: The key in the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: a Secret key must consist of letters, digits, '-', '_' and '.'
                          reason: FieldValueInvalid
                          rule: self.matches('^[-._a-zA-Z0-9]+$')
                    required:
                    - name
                    - key
                    type: object
                    x-kubernetes-map-type: atomic
                type: object
                x-kubernetes-map-type: atomic
                x-kubernetes-validations:
                - message: exactly one of value and secretKeyRef must be set
                  reason: FieldValueInvalid
                  rule: has(self.value) != has(self.secretKeyRef)
              groups:
                description: The groups of addresses and host services.
                items:
                  description: Addresses and host services that are always on the same member, the owner.
                  properties:
                    name:
                      description: The name of the group, unique in the cluster.
                      maxLength: 63
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: a group name must consist of letters, digits, '-' and '_', with a letter or digit at both ends
                        reason: FieldValueInvalid
                        rule: self.matches('^[a-zA-Z0-9]([-a-zA-Z0-9_]*[a-zA-Z0-9])?$')
                    primary:
                      description: The preferred owner of the group.
                      maxLength: 253
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: a node name must consist of lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
                        reason: FieldValueInvalid
                        rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                    secondaries:
                      description: The nodes that take over, in order of preference.
                      items:
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: a node name must consist of lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
                          reason: FieldValueInvalid
                          rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                      maxItems: 31
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: atomic
                      x-kubernetes-validations:
                      - message: secondaries must not repeat
                        messageExpression: '''secondaries must not repeat: '' + self.filter(x, !self.exists_one(y, x == y))[0] + '' occurs twice'''
                        reason: FieldValueInvalid
                        rule: self.all(x, self.exists_one(y, x == y))
                    autoFailback:
                      default: false
                      description: Whether the group returns to a preferred member when that member is available again.
                      type: boolean
                    failbackDelay:
                      anyOf:
                      - type: integer
                      - type: string
                      description: 'How long the preferred member must be available before the group returns, at most 24h. Default: deadInterval.'
                      maxLength: 20
                      maximum: 86400000
                      minimum: 0
                      pattern: '^([0-9]+ms|[0-9]+(\.[0-9]{1,3})?[smh])+$'
                      x-kubernetes-int-or-string: true
                    monitors:
                      default: []
                      description: Addresses that each member pings to check its uplink.
                      items:
                        maxLength: 45
                        type: string
                        x-kubernetes-validations:
                        - message: a monitor must be the IPv4 or IPv6 address of another machine (not 0.0.0.0, ::, loopback, multicast or 255.255.255.255)
                          reason: FieldValueInvalid
                          rule: isIP(self) && (ip(self).isGlobalUnicast() || ip(self).isLinkLocalUnicast())
                      maxItems: 16
                      type: array
                      x-kubernetes-list-type: atomic
                      x-kubernetes-validations:
                      - message: monitors must not repeat
                        messageExpression: '''monitors must not repeat: '' + self.filter(x, !self.exists_one(y, x == y))[0] + '' occurs twice'''
                        reason: FieldValueInvalid
                        rule: self.all(x, self.exists_one(y, x == y))
                    checks:
                      default: []
                      description: Health checks that decide which members can own the group.
                      items:
                        description: A health check of a group. Set one of tcp, http, exec, link, unit and forwarding.
                        properties:
                          name:
                            description: The name of the check, unique in the group.
                            maxLength: 63
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: a check name must consist of letters, digits, '-' and '_', with a letter or digit at both ends
                              reason: FieldValueInvalid
                              rule: self.matches('^[a-zA-Z0-9]([-a-zA-Z0-9_]*[a-zA-Z0-9])?$')
                          tcp:
                            description: Connect to a TCP port.
                            properties:
                              port:
                                description: The TCP port to connect to.
                                maximum: 65535
                                minimum: 1
                                type: integer
                              address:
                                default: '127.0.0.1'
                                description: The IP address to connect to. The default is the member itself.
                                maxLength: 45
                                type: string
                                x-kubernetes-validations:
                                - message: address must be an IPv4 or IPv6 address
                                  reason: FieldValueInvalid
                                  rule: isIP(self)
                            required:
                            - port
                            type: object
                          http:
                            description: Send an HTTP request.
                            properties:
                              port:
                                description: The TCP port to connect to.
                                maximum: 65535
                                minimum: 1
                                type: integer
                              path:
                                description: The path of the request, such as /healthz. It can contain a query.
                                maxLength: 256
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: path must begin with '/', and have no spaces and only ASCII characters
                                  reason: FieldValueInvalid
                                  rule: self.matches('^/[!-~]*$')
                              address:
                                default: '127.0.0.1'
                                description: The IP address to connect to. The default is the member itself.
                                maxLength: 45
                                type: string
                                x-kubernetes-validations:
                                - message: address must be an IPv4 or IPv6 address
                                  reason: FieldValueInvalid
                                  rule: isIP(self)
                              host:
                                description: 'The host name in the request (Host header), for servers with several sites. Default: the address.'
                                maxLength: 253
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: host must be a host name or an IP address, without scheme and path
                                  reason: FieldValueInvalid
                                  rule: self.matches('^[-a-zA-Z0-9_.:\\[\\]]+$')
                              scheme:
                                default: HTTP
                                description: HTTP or HTTPS. The server's certificate is not verified.
                                enum:
                                - HTTP
                                - HTTPS
                                type: string
                              expect:
                                description: 'The status code that the response must have. Default: any from 200 to 399.'
                                maximum: 599
                                minimum: 100
                                type: integer
                            required:
                            - port
                            - path
                            type: object
                          exec:
                            description: Run an executable.
                            properties:
                              command:
                                description: The name of an executable in the hooks directory (docs/host-services.md).
                                maxLength: 64
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: command must be the name of a file in the hooks directory, without a path or arguments
                                  reason: FieldValueInvalid
                                  rule: self.matches('^[a-zA-Z0-9][-a-zA-Z0-9_.]*$')
                            required:
                            - command
                            type: object
                          link:
                            description: Watch the carrier of an interface.
                            properties:
                              interface:
                                description: The name or alternative name of the interface. It needs no address.
                                maxLength: 127
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: 'an interface name must have 1 to 127 printable ASCII characters without / and :'
                                  reason: FieldValueInvalid
                                  rule: self.matches('^[!-.0-9;-~]{1,127}$') && !(self in ['.', '..'])
                            required:
                            - interface
                            type: object
                          unit:
                            description: Ask systemd whether a unit is active.
                            properties:
                              name:
                                description: The name of the unit. As in systemctl, haproxy means haproxy.service.
                                maxLength: 128
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: 'name must be the name of a systemd unit: letters, digits and : _ . \ @ -'
                                  reason: FieldValueInvalid
                                  rule: self.matches('^[A-Za-z0-9:_.\\\\-][A-Za-z0-9:_.\\\\@-]*$')
                            required:
                            - name
                            type: object
                          forwarding:
                            description: Ping through the owner from each standby. The result always counts for the owner.
                            properties:
                              addresses:
                                description: IP addresses beyond the gateway. One reply is enough, so use separate checks for IPv4 and IPv6.
                                items:
                                  maxLength: 45
                                  type: string
                                maxItems: 8
                                minItems: 1
                                type: array
                                x-kubernetes-list-type: atomic
                              interface:
                                description: 'The LAN of the clients, on which each member needs an address of its own. Default: the interface of the group''s first address.'
                                maxLength: 127
                                minLength: 1
                                pattern: '^[!-.0-9;-~]{1,127}$'
                                type: string
                              size:
                                description: 'The size of each IP packet in bytes, which is not fragmented. 1500 tests the MTU of Ethernet. Default: 64.'
                                maximum: 9216
                                minimum: 64
                                type: integer
                            required:
                            - addresses
                            type: object
                          members:
                            description: 'The members that run the check. It counts as passed on the others. Default: all members of the group.'
                            items:
                              maxLength: 253
                              type: string
                            maxItems: 32
                            minItems: 1
                            type: array
                            x-kubernetes-list-type: atomic
                          interval:
                            anyOf:
                            - type: integer
                            - type: string
                            default: '2s'
                            description: Time between two runs, 100ms to 1h.
                            maxLength: 20
                            maximum: 86400000
                            minimum: 0
                            pattern: '^([0-9]+ms|[0-9]+(\.[0-9]{1,3})?[smh])+$'
                            x-kubernetes-int-or-string: true
                          timeout:
                            anyOf:
                            - type: integer
                            - type: string
                            default: '1s'
                            description: Time after which a run counts as failed, 10ms to 30s.
                            maxLength: 20
                            maximum: 86400000
                            minimum: 0
                            pattern: '^([0-9]+ms|[0-9]+(\.[0-9]{1,3})?[smh])+$'
                            x-kubernetes-int-or-string: true
                          fall:
                            default: 3
                            description: Number of failed runs in a row after which the check fails.
                            maximum: 100
                            minimum: 1
                            type: integer
                          rise:
                            default: 2
                            description: Number of successful runs in a row after which a failed check passes again. This number doubles each time the check fails again within 10 minutes.
                            maximum: 100
                            minimum: 1
                            type: integer
                          onFailure:
                            default: Demote
                            description: 'What a failed check does. Demote: the member ranks below those that pass more checks. Release: the member must not own the group, even if no other member can.'
                            enum:
                            - Demote
                            - Release
                            type: string
                          when:
                            default: Always
                            description: 'Where the check runs. Always: on each member. Owner: only on the owner of the group.'
                            enum:
                            - Always
                            - Owner
                            type: string
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - message: exactly one of tcp, http, exec, link, unit and forwarding must be set
                          reason: FieldValueInvalid
                          rule: '[has(self.tcp), has(self.http), has(self.exec), has(self.link), has(self.unit), has(self.forwarding)].exists_one(x, x)'
                      maxItems: 8
                      type: array
                      x-kubernetes-list-map-keys:
                      - name
                      x-kubernetes-list-type: map
                    maintenance:
                      default: []
                      description: Members that must not own the group for now. If the owner is listed, it hands over the group.
                      items:
                        maxLength: 253
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: a node name must consist of lower-case letters, digits, '-' and '.', as kubectl get nodes prints it
                          reason: FieldValueInvalid
                          rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?(\\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                      x-kubernetes-validations:
                      - message: maintenance must not repeat
                        messageExpression: '''maintenance must not repeat: '' + self.filter(x, !self.exists_one(y, x == y))[0] + '' occurs twice'''
                        reason: FieldValueInvalid
                        rule: self.all(x, self.exists_one(y, x == y))
                    services:
                      description: IP addresses (ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]) and systemd units, in the order in which they start. Without INTERFACE, an address is on the interface whose subnet contains it.
                      items:
                        anyOf:
                        - pattern: a systemd unit such as ssh, or a valid IP address with a prefix length and an optional interface, such as 192.168.0.123/24/eth0
                        - pattern: '^((?P<UNIT>([0-9.:]+@|[0-9.:]*[A-Za-z_\\-])[A-Za-z0-9:_.\\@-]*)|(?P<IPv4_ADDRESS>(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])(\.(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])){3})/(?P<PREFIX>3[0-2]|[12]?[0-9])(/(?P<INTERFACE>[!-.0-9;-~]{1,127})(/(?P<BROADCAST>(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])(\.(25[0-5]|(2[0-4]|1[0-9]|[1-9])?[0-9])){3}))?)?|(?P<IPv6_ADDRESS>([0-9a-fA-F]{0,4}:){2,8}[0-9a-fA-F.]*)/(12[0-8]|(1[01]|[1-9])?[0-9])(/[!-.0-9;-~]{1,127})?)$'
                        maxLength: 128
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: 'an IP service needs a prefix length: ADDRESS/PREFIX[/INTERFACE[/BROADCAST]]'
                          reason: FieldValueInvalid
                          rule: '!isIP(self)'
                      maxItems: 512
                      minItems: 1
                      type: array
                      x-kubernetes-list-type: atomic
                    routes:
                      default: []
                      description: Routes that the owner adds after the addresses, and removes with them.
                      items:
                        description: A route that only the owner of the group has.
                        properties:
                          to:
                            description: The destination. 0.0.0.0/0 or ::/0 is the default route.
                            maxLength: 49
                            type: string
                            x-kubernetes-validations:
                            - message: a network must be ADDRESS/PREFIX or one address; use 0.0.0.0/0 or ::/0 for all addresses
                              reason: FieldValueInvalid
                              rule: isCIDR(self) || isIP(self)
                          via:
                            description: The IP address of the next hop.
                            maxLength: 45
                            type: string
                            x-kubernetes-validations:
                            - message: via must be an IPv4 or IPv6 address
                              reason: FieldValueInvalid
                              rule: isIP(self)
                          interface:
                            description: 'The outgoing interface. Default: the one whose subnet contains via.'
                            maxLength: 127
                            minLength: 1
                            type: string
                            x-kubernetes-validations:
                            - message: 'an interface name must have 1 to 127 printable ASCII characters without / and :'
                              reason: FieldValueInvalid
                              rule: self.matches('^[!-.0-9;-~]{1,127}$') && !(self in ['.', '..'])
                          from:
                            description: The source address of the owner's own packets on this route. The owner must have that address.
                            maxLength: 45
                            type: string
                            x-kubernetes-validations:
                            - message: from must be an IPv4 or IPv6 address
                              reason: FieldValueInvalid
                              rule: isIP(self)
                          metric:
                            default: 0
                            description: Of routes to the same destination, the one with the lowest metric is used. For IPv6, 0 means 1024.
                            format: int64
                            maximum: 4294967295
                            minimum: 0
                            type: integer
                          table:
                            default: 254
                            description: The number of the routing table. 254 is the main table.
                            format: int64
                            maximum: 4294967295
                            minimum: 1
                            type: integer
                            x-kubernetes-validations:
                            - message: table must not be 255, the kernel's table of local addresses
                              reason: FieldValueInvalid
                              rule: self != 255
                          type:
                            default: unicast
                            description: unicast forwards packets. blackhole drops them, and unreachable and prohibit reject them with an ICMP error.
                            enum:
                            - unicast
                            - blackhole
                            - unreachable
                            - prohibit
                            type: string
                          onLink:
                            default: false
                            description: Whether via is on the link of the interface, although no subnet of the interface contains it.
                            type: boolean
                        required:
                        - to
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: '.via'
                          message: via and to must have the same IP version
                          reason: FieldValueInvalid
                          rule: '!has(self.via) || !has(self.to) || self.via.contains('':'') == self.to.contains('':'')'
                        - fieldPath: '.from'
                          message: from and to must have the same IP version
                          reason: FieldValueInvalid
                          rule: '!has(self.from) || !has(self.to) || self.from.contains('':'') == self.to.contains('':'')'
                        - message: a route needs via, interface or both
                          reason: FieldValueInvalid
                          rule: self.type != 'unicast' || has(self.via) || has(self.interface)
                        - fieldPath: '.type'
                          message: only a route of type unicast can have via and interface
                          reason: FieldValueInvalid
                          rule: self.type == 'unicast' || !(has(self.via) || has(self.interface))
                        - fieldPath: '.onLink'
                          message: onLink needs via and interface
                          reason: FieldValueInvalid
                          rule: '!self.onLink || (has(self.via) && has(self.interface))'
                        - fieldPath: '.via'
                          message: a link-local via needs interface
                          reason: FieldValueInvalid
                          rule: '!has(self.via) || has(self.interface) || !self.via.matches(''^[fF][eE][89abAB][0-9a-fA-F]:'')'
                      maxItems: 256
                      type: array
                      x-kubernetes-list-type: atomic
                    rules:
                      default: []
                      description: Policy routing rules that the owner adds after the routes, and removes with the addresses.
                      items:
                        description: A policy routing rule that only the owner of the group has. Set at least one of from, to and mark.
                        properties:
                          from:
                            description: The rule applies to packets from this network.
                            maxLength: 49
                            type: string
                            x-kubernetes-validations:
                            - message: a network must be ADDRESS/PREFIX or one address; use 0.0.0.0/0 or ::/0 for all addresses
                              reason: FieldValueInvalid
                              rule: isCIDR(self) || isIP(self)
                          to:
                            description: The rule applies to packets to this network.
                            maxLength: 49
                            type: string
                            x-kubernetes-validations:
                            - message: a network must be ADDRESS/PREFIX or one address; use 0.0.0.0/0 or ::/0 for all addresses
                              reason: FieldValueInvalid
                              rule: isCIDR(self) || isIP(self)
                          mark:
                            description: The rule applies to packets with this firewall mark.
                            format: int64
                            maximum: 4294967295
                            minimum: 1
                            type: integer
                          table:
                            description: The number of the routing table for these packets.
                            format: int64
                            maximum: 4294967295
                            minimum: 1
                            type: integer
                            x-kubernetes-validations:
                            - message: table must not be 255, the kernel's table of local addresses
                              reason: FieldValueInvalid
                              rule: self != 255
                          priority:
                            description: 'Rules are tried in ascending order of priority. Default: from 32000, in the order of the spec.'
                            format: int64
                            maximum: 4294967295
                            minimum: 1
                            type: integer
                        required:
                        - table
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: '.from'
                          message: from and to must have the same IP version
                          reason: FieldValueInvalid
                          rule: '!has(self.from) || !has(self.to) || self.from.contains('':'') == self.to.contains('':'')'
                        - message: a rule needs at least one of from, to and mark
                          reason: FieldValueInvalid
                          rule: has(self.from) || has(self.to) || has(self.mark)
                      maxItems: 16
                      type: array
                      x-kubernetes-list-type: atomic
                    uplinks:
                      description: Interfaces whose address comes from the provider, by DHCP or PPP, and belongs to the group. List the client's unit in services. With virtualMAC, an Ethernet uplink gets a macvlan for that client (docs/uplinks.md). Experimental (docs/stability.md).
                      items:
                        maxLength: 127
                        pattern: '^[a-zA-Z0-9_][-a-zA-Z0-9_.]*$'
                        type: string
                      maxItems: 4
                      type: array
                      x-kubernetes-list-type: atomic
                    connectionSync:
                      description: Keeps connections through the owner alive when the group moves, including their NAT. {} turns it on.
                      properties:
                        networks:
                          description: 'Connections from or to these networks belong to the group, and so do all connections with NAT to or from one of the group''s addresses. Default: the subnets of the group''s addresses.'
                          items:
                            maxLength: 49
                            type: string
                            x-kubernetes-validations:
                            - message: a network must be ADDRESS/PREFIX or one address; use 0.0.0.0/0 or ::/0 for all addresses
                              reason: FieldValueInvalid
                              rule: isCIDR(self) || isIP(self)
                          maxItems: 256
                          minItems: 1
                          type: array
                          x-kubernetes-list-type: atomic
                        interface:
                          description: 'The interface that carries the conntrack entries; one of spec.interfaces. Default: the first one that works.'
                          maxLength: 127
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: 'an interface name must have 1 to 127 printable ASCII characters without / and :'
                            reason: FieldValueInvalid
                            rule: self.matches('^[!-.0-9;-~]{1,127}$') && !(self in ['.', '..'])
                      type: object
                    virtualMAC:
                      description: Gives the group's addresses a MAC address that moves with them. {} derives one from the names of the cluster and the group. Firewall rules must then also name the new interface (docs/virtual-mac.md).
                      properties:
                        vrid:
                          description: 'Use the MAC addresses of this VRRP virtual router (RFC 9568): one for IPv4, and one for IPv6.'
                          maximum: 255
                          minimum: 1
                          type: integer
                        address:
                          description: Use this MAC address, such as one that a provider has assigned.
                          maxLength: 17
                          type: string
                          x-kubernetes-validations:
                          - message: address must be a unicast MAC address, such as 02:00:00:12:34:56
                            reason: FieldValueInvalid
                            rule: self.matches('^[0-9a-fA-F][02468aceACE](:[0-9a-fA-F]{2}){5}$')
                          - message: address must not be all zeros
                            reason: FieldValueInvalid
                            rule: self != '00:00:00:00:00:00'
                      type: object
                      x-kubernetes-validations:
                      - message: at most one of vrid and address can be set
                        reason: FieldValueInvalid
                        rule: '!has(self.vrid) || !has(self.address)'
                    namespaceSelector:
                      description: 'The namespaces whose Services of type LoadBalancer may use the group''s addresses. {} means all. Default: none. Experimental (docs/stability.md).'
                      properties:
                        matchLabels:
                          additionalProperties:
                            maxLength: 63
                            type: string
                          description: Labels that must have these values.
                          maxProperties: 8
                          type: object
                        matchExpressions:
                          default: []
                          description: Further requirements.
                          items:
                            description: A requirement for one label.
                            properties:
                              key:
                                description: The name of the label.
                                maxLength: 317
                                minLength: 1
                                type: string
                              operator:
                                description: How the label relates to the values.
                                enum:
                                - In
                                - NotIn
                                - Exists
                                - DoesNotExist
                                type: string
                              values:
                                default: []
                                description: The values for In and NotIn.
                                items:
                                  maxLength: 63
                                  type: string
                                maxItems: 64
                                type: array
                                x-kubernetes-list-type: atomic
                            required:
                            - key
                            - operator
                            type: object
                            x-kubernetes-validations:
                            - fieldPath: '.values'
                              message: In and NotIn need values, and the other operators take none
                              reason: FieldValueInvalid
                              rule: '(self.operator in [''In'', ''NotIn'']) == (self.values.size() > 0)'
                          maxItems: 8
                          type: array
                          x-kubernetes-list-type: atomic
                      type: object
                    labelOwner:
                      description: 'Whether the owner''s Node gets the label owner.cluster.vyos.io/CLUSTER.GROUP=true, so that pods can follow the group. It needs the chart''s value operator.ownerLabels.enabled (docs/kubernetes-services.md). Default: false. Experimental (docs/stability.md).'
                      type: boolean
                  required:
                  - name
                  - primary
                  - secondaries
                  - services
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: '.secondaries'
                    message: secondaries must not contain the primary
                    messageExpression: '''secondaries must not contain the primary ('' + self.primary + '')'''
                    reason: FieldValueInvalid
                    rule: '!(self.primary in self.secondaries)'
                  - fieldPath: '.maintenance'
                    message: maintenance must name members of the group only
                    messageExpression: '''maintenance must name members of the group only, not '' + self.maintenance.filter(m, m != self.primary && !(m in self.secondaries))[0]'
                    reason: FieldValueInvalid
                    rule: self.maintenance.all(m, m == self.primary || m in self.secondaries)
                  - fieldPath: '.services'
                    message: 'routes, rules, connectionSync and virtualMAC follow the addresses: add an address to services'
                    reason: FieldValueInvalid
                    rule: self.services.exists(s, s.contains('/')) || (self.routes.size() == 0 && self.rules.size() == 0 && !has(self.connectionSync) && !has(self.virtualMAC))
                maxItems: 32
                minItems: 1
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            required:
            - interfaces
            - preSharedSecret
            - groups
            type: object
            x-kubernetes-validations:
            - fieldPath: '.deadInterval'
              message: deadInterval must be more than twice keepaliveInterval; with a quorum, at least twice plus 3s
              messageExpression: 'self.quorum == ''None'' ? ''deadInterval ('' + string(self.deadInterval) + '') must be more than twice keepaliveInterval ('' + string(self.keepaliveInterval) + ''); a number without a unit means milliseconds'' : ''with a quorum, deadInterval must be at least twice keepaliveInterval plus 3s'''
              reason: FieldValueInvalid
              rule: '!(type(self.keepaliveInterval) == int ? self.keepaliveInterval >= 0 && self.keepaliveInterval <= 86400000 : self.keepaliveInterval.size() <= 20 && self.keepaliveInterval.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'')) || !(type(self.deadInterval) == int ? self.deadInterval >= 0 && self.deadInterval <= 86400000 : self.deadInterval.size() <= 20 && self.deadInterval.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'')) || (type(self.keepaliveInterval) == int ? duration(string(self.keepaliveInterval) + ''ms'') : duration(self.keepaliveInterval)) + (type(self.keepaliveInterval) == int ? duration(string(self.keepaliveInterval) + ''ms'') : duration(self.keepaliveInterval)) + (self.quorum == ''None'' ? duration(''0s'') : duration(''2999ms'')) < (type(self.deadInterval) == int ? duration(string(self.deadInterval) + ''ms'') : duration(self.deadInterval))'
            - fieldPath: '.monitorDeadInterval'
              message: monitorDeadInterval must be more than twice keepaliveInterval
              messageExpression: '''monitorDeadInterval ('' + string(self.monitorDeadInterval) + '') must be more than twice keepaliveInterval ('' + string(self.keepaliveInterval) + ''); a number without a unit means milliseconds'''
              reason: FieldValueInvalid
              rule: '!(type(self.keepaliveInterval) == int ? self.keepaliveInterval >= 0 && self.keepaliveInterval <= 86400000 : self.keepaliveInterval.size() <= 20 && self.keepaliveInterval.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'')) || !(type(self.monitorDeadInterval) == int ? self.monitorDeadInterval >= 0 && self.monitorDeadInterval <= 86400000 : self.monitorDeadInterval.size() <= 20 && self.monitorDeadInterval.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'')) || (type(self.keepaliveInterval) == int ? duration(string(self.keepaliveInterval) + ''ms'') : duration(self.keepaliveInterval)) + (type(self.keepaliveInterval) == int ? duration(string(self.keepaliveInterval) + ''ms'') : duration(self.keepaliveInterval)) < (type(self.monitorDeadInterval) == int ? duration(string(self.monitorDeadInterval) + ''ms'') : duration(self.monitorDeadInterval))'
            - fieldPath: '.initDeadInterval'
              message: initDeadInterval must not be less than deadInterval
              messageExpression: '''initDeadInterval ('' + string(self.initDeadInterval) + '') must not be less than deadInterval ('' + string(self.deadInterval) + ''); a number without a unit means milliseconds'''
              reason: FieldValueInvalid
              rule: '!(type(self.initDeadInterval) == int ? self.initDeadInterval >= 0 && self.initDeadInterval <= 86400000 : self.initDeadInterval.size() <= 20 && self.initDeadInterval.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'')) || !(type(self.deadInterval) == int ? self.deadInterval >= 0 && self.deadInterval <= 86400000 : self.deadInterval.size() <= 20 && self.deadInterval.matches(''^(\\d{1,6}(\\.\\d+)?[smh]|\\d{1,8}ms)+$'')) || (type(self.initDeadInterval) == int ? duration(string(self.initDeadInterval) + ''ms'') : duration(self.initDeadInterval)) >= (type(self.deadInterval) == int ? duration(string(self.deadInterval) + ''ms'') : duration(self.deadInterval))'
            - fieldPath: '.unicast'
              message: 'unicastAddresses replaces the node addresses: remove unicast'
              reason: FieldValueInvalid
              rule: '!self.unicast || self.unicastAddresses.size() == 0'
            - fieldPath: '.quorum'
              message: 'Majority needs three members or more: with two, neither would own a group when the other is down. Use Witness'
              reason: FieldValueInvalid
              rule: self.quorum != 'Majority' || self.groups.exists(g, g.secondaries.size() > 1 || !(g.primary in [self.groups[0].primary, self.groups[0].secondaries[0]]) || !(g.secondaries[0] in [self.groups[0].primary, self.groups[0].secondaries[0]]))
            - fieldPath: '.fence'
              message: with a quorum, fence must be Lifetime or Nftables, because addresses must expire with the votes
              reason: FieldValueInvalid
              rule: self.quorum == 'None' || !has(self.fence) || self.fence != 'None'
            - fieldPath: '.groups'
              message: 'connectionSync.interface must be one of spec.interfaces: heartbeats show the members'' addresses'
              reason: FieldValueInvalid
              rule: self.groups.all(g, !has(g.connectionSync) || !has(g.connectionSync.interface) || g.connectionSync.interface in self.interfaces)
          status:
            description: The observed state.
            properties:
              observedGeneration:
                description: The newest generation of the spec that the operator has processed.
                format: int64
                minimum: 0
                type: integer
              owners:
                description: The owner of each group as GROUP=OWNER, for kubectl get. OWNER may be <none> or <unknown>. Long lists are shortened.
                maxLength: 256
                type: string
              addresses:
                description: The first three shared addresses in the members' configuration, for kubectl get. A last item such as +5 counts the others.
                maxLength: 256
                type: string
              members:
                description: How many members are ready, such as 1/2.
                maxLength: 16
                pattern: '^[0-9]{1,4}/[0-9]{1,4}$'
                type: string
              unknownMembers:
                description: The members whose agent does not run or cannot report. Ignore what they have written to nodes and groups.
                items:
                  maxLength: 253
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              conditions:
                description: The conditions Ready, Accepted, Programmed, Available, Verified, FailoverReady and Degraded, and with fastTakeover FastTakeoverArmed. Reconciling and Stalled exist only while they are True.
                items:
                  description: A condition, in the format of metav1.Condition.
                  properties:
                    type:
                      description: The name of the condition, such as Ready or FailoverReady.
                      maxLength: 316
                      type: string
                    status:
                      description: Whether the condition holds.
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    observedGeneration:
                      description: The generation of the spec that the condition refers to.
                      format: int64
                      minimum: 0
                      type: integer
                    lastTransitionTime:
                      description: When the status of the condition last changed.
                      format: date-time
                      maxLength: 35
                      type: string
                    reason:
                      description: A machine-readable reason, such as SplitBrain.
                      maxLength: 1024
                      minLength: 1
                      type: string
                    message:
                      description: The cause and the fix, in plain English.
                      maxLength: 32768
                      type: string
                  required:
                  - type
                  - status
                  - lastTransitionTime
                  - reason
                  - message
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              groups:
                description: The owner of each group.
                items:
                  description: The owner of a group, written by the owner when it takes the group.
                  properties:
                    name:
                      description: The name of the group.
                      maxLength: 63
                      type: string
                    owner:
                      description: The member that has the group's addresses and services.
                      maxLength: 253
                      type: string
                    epoch:
                      description: A counter that every new owner increases. It never decreases.
                      format: int64
                      maximum: 9007199254740991
                      minimum: 0
                      type: integer
                    since:
                      description: When the owner took the group.
                      format: date-time
                      maxLength: 35
                      type: string
                    reason:
                      description: Why the owner took the group.
                      maxLength: 64
                      type: string
                    addresses:
                      description: The addresses that the owner has added.
                      items:
                        maxLength: 128
                        type: string
                      maxItems: 512
                      type: array
                      x-kubernetes-list-type: atomic
                    services:
                      description: The host services that run on the owner.
                      items:
                        maxLength: 128
                        type: string
                      maxItems: 512
                      type: array
                      x-kubernetes-list-type: atomic
                    uplinks:
                      description: The addresses that the owner has from the provider, as ADDRESS/PREFIX/INTERFACE. Empty while it has none.
                      items:
                        maxLength: 128
                        type: string
                      maxItems: 8
                      type: array
                      x-kubernetes-list-type: atomic
                    connectionsLost:
                      description: Whether the owner took the group although its copy of the conntrack entries was incomplete.
                      type: boolean
                  required:
                  - name
                  - owner
                  - epoch
                  type: object
                  x-kubernetes-map-type: atomic
                  x-kubernetes-validations:
                  - fieldPath: '.epoch'
                    message: the epoch of a group must not go back
                    messageExpression: '''the epoch of group '' + self.name + '' must not go back'''
                    reason: FieldValueInvalid
                    rule: self.epoch >= oldSelf.epoch
                  - fieldPath: '.owner'
                    message: a new owner needs a higher epoch
                    messageExpression: '''a new owner of group '' + self.name + '' needs a higher epoch'''
                    reason: FieldValueInvalid
                    rule: self.owner == oldSelf.owner || self.epoch > oldSelf.epoch
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              nodes:
                description: The report of each member.
                items:
                  description: The report of a member. Its agent updates it when something changes.
                  properties:
                    name:
                      description: The name of the node.
                      maxLength: 253
                      type: string
                    configGeneration:
                      description: The generation of the spec that the member uses.
                      format: int64
                      minimum: 0
                      type: integer
                    agentVersion:
                      description: The version of the agent.
                      maxLength: 64
                      type: string
                    publicKey:
                      description: The X25519 key with which the operator encrypts the heartbeat keys for this member. The agent creates a new one at each start.
                      maxLength: 44
                      type: string
                    renewsLease:
                      description: Whether the agent renews a Lease while this entry is up to date.
                      type: boolean
                    sendKey:
                      description: The ID of the heartbeat key with which the member sends.
                      format: int64
                      minimum: 0
                      type: integer
                    acceptKeys:
                      description: 'The IDs of the heartbeat keys that the member accepts: two while the pre-shared secret is being changed.'
                      items:
                        format: int64
                        minimum: 0
                        type: integer
                      maxItems: 4
                      type: array
                      x-kubernetes-list-type: atomic
                    groups:
                      description: The groups that the member belongs to. Absent while the agent has no heartbeat keys.
                      items:
                        description: A group, as seen by one member.
                        properties:
                          name:
                            description: The name of the group.
                            maxLength: 63
                            type: string
                          state:
                            description: 'The member''s own state in the group: Listening, Standby, Owner, ...'
                            maxLength: 32
                            type: string
                          owner:
                            description: The owner of the group as seen by this member. Absent if there is none.
                            maxLength: 253
                            type: string
                          inSync:
                            description: Whether this standby has a complete copy of the owner's conntrack entries. Absent without connectionSync.
                            type: boolean
                          favored:
                            description: Whether the member is preferred for the group's Services, because its Node is Ready and a peer's Node is not.
                            type: boolean
                          undecided:
                            description: The monitors and health checks that have no result on the member yet, and host services that are starting.
                            items:
                              maxLength: 256
                              type: string
                            maxItems: 30
                            type: array
                            x-kubernetes-list-type: atomic
                        required:
                        - name
                        - state
                        type: object
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                    peers:
                      description: How many of the member's peers are alive, such as 1/2.
                      maxLength: 16
                      pattern: '^[0-9]{1,4}/[0-9]{1,4}$'
                      type: string
                    monitors:
                      description: How many monitors the member can reach, such as 1/2.
                      maxLength: 16
                      pattern: '^[0-9]{1,4}/[0-9]{1,4}$'
                      type: string
                    checks:
                      description: How many health checks pass on the member, such as 1/2. Absent if its groups have none.
                      maxLength: 16
                      pattern: '^[0-9]{1,4}/[0-9]{1,4}$'
                      type: string
                    quorum:
                      description: The member's votes. Absent if spec.quorum is None.
                      properties:
                        votes:
                          description: 'The number of votes: the member''s own vote, and the votes of the peers that it receives heartbeats from. The vote of the Kubernetes API is included if the member has it.'
                          minimum: 0
                          type: integer
                        needed:
                          description: The number of votes that a member needs to own a group.
                          minimum: 0
                          type: integer
                        witness:
                          description: 'The vote of the Kubernetes API: Unused, Asked, Granted, Refused or Unreachable. Absent if it has no vote.'
                          maxLength: 32
                          type: string
                      required:
                      - votes
                      - needed
                      type: object
                    fastTakeover:
                      description: Whether the member would take over before the dead interval. Absent without spec.fastTakeover.
                      properties:
                        state:
                          description: 'Armed, or why the member would wait for the dead interval: NotStandby, TooFewLinks, NoEchoReply, ...'
                          maxLength: 32
                          type: string
                        falseTakeovers:
                          description: How often the member has wrongly declared an owner dead since its agent started. Absent if never.
                          format: int64
                          minimum: 0
                          type: integer
                        lastFalseTakeover:
                          description: When the last false takeover happened.
                          format: date-time
                          maxLength: 35
                          type: string
                        silenceMilliseconds:
                          description: How long the owner was silent before the last false takeover.
                          format: int64
                          minimum: 0
                          type: integer
                      required:
                      - state
                      type: object
                    interfaces:
                      description: How many of the member's heartbeat interfaces are up, such as 1/2.
                      maxLength: 16
                      pattern: '^[0-9]{1,4}/[0-9]{1,4}$'
                      type: string
                    takenOver:
                      description: The host services that were enabled and running before. They run again once no cluster lists them.
                      properties:
                        services:
                          description: Their names, the latest first, separated by commas. A long list is shortened.
                          maxLength: 256
                          type: string
                        since:
                          description: When the member took over the latest one.
                          format: date-time
                          maxLength: 35
                          type: string
                      required:
                      - services
                      - since
                      type: object
                    deviations:
                      description: The problems that the member reports.
                      items:
                        description: A problem that a member reports.
                        properties:
                          kind:
                            description: 'What is affected: Peer, Monitor, Interface, Address, Service, ...'
                            maxLength: 32
                            type: string
                          group:
                            description: The affected group, if the problem concerns only one group.
                            maxLength: 63
                            type: string
                          name:
                            description: The name of the affected object. Absent if the kind has only one object, or if the object is not known.
                            maxLength: 256
                            type: string
                          state:
                            description: The state of the affected object, such as Dead or Unreachable.
                            maxLength: 32
                            type: string
                          message:
                            description: The cause and the fix, in plain English.
                            maxLength: 256
                            type: string
                          cause:
                            description: The cause without the fix, such as the MAC address of another host that uses the address.
                            maxLength: 256
                            type: string
                          since:
                            description: When the problem started.
                            format: date-time
                            maxLength: 35
                            type: string
                          effect:
                            description: 'What the problem means for a failover: None, BlocksTakeover, RanksLower, ImpairsService, LosesConnections, LosesSomeConnections or RisksOutage. Any effect but None makes FailoverReady False.'
                            maxLength: 32
                            type: string
                          reason:
                            description: The reason for a condition, if that is not the state.
                            maxLength: 32
                            type: string
                          member:
                            description: The member that has the problem, if that is not the one that reports it.
                            maxLength: 253
                            type: string
                        required:
                        - kind
                        - state
                        type: object
                      maxItems: 256
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - name
                  type: object
                  x-kubernetes-map-type: atomic
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
            type: object
            default:
              observedGeneration: 0
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: the name of a VyosCluster must be 1 to 63 lower-case letters, digits and '-' (no dots)
          reason: FieldValueInvalid
          rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$')
        - fieldPath: '.status.groups'
          message: a group that is still in spec.groups must keep its entry in status.groups
          reason: FieldValueForbidden
          rule: '!has(oldSelf.status) || !has(oldSelf.status.groups) || oldSelf.status.groups.all(o, (has(self.status) && has(self.status.groups) && self.status.groups.exists(n, n.name == o.name)) || !self.spec.groups.exists(g, g.name == o.name))'
{{- end }}
