test_accepted_condition[a younger one asks for it]:
- Generation 3 is accepted.
test_accepted_condition[a younger one holds it]:
- 'spec.groups[0].services[0]: 192.168.0.123 on node1 and node2 is held by the VyosCluster young: remove it from one of the two.'
test_accepted_condition[all Nodes are silent]:
- Generation 3 is accepted.
test_accepted_condition[an older one asks for it]:
- 'spec.groups[0].services[0]: 192.168.0.123 on node2 is claimed by the older VyosCluster old: remove it from one of the two.'
test_accepted_condition[both wrong]:
- 'spec.groups[0].secondaries[0]: this Kubernetes cluster has no Node named node2: correct the name, or add the Node. The other members run the cluster.'
test_accepted_condition[empty]:
- 'spec.preSharedSecret.secretKeyRef: key ''secret'' of Secret release/psk is empty: store the pre-shared secret there.'
test_accepted_condition[good]:
- Generation 3 is accepted.
test_accepted_condition[newer CRD]:
- spec.colour
test_accepted_condition[no Secret]:
- 'spec.preSharedSecret.secretKeyRef: there is no Secret release/psk: create it with the key ''secret''.'
test_accepted_condition[no agent on a node]:
- 'spec.groups[0].primary: there is no agent pod on node1: check the nodeSelector, tolerations and Events of the agents'' DaemonSet (kubectl describe), or name another Node. The other members run the cluster.'
test_accepted_condition[no data]:
- 'spec.preSharedSecret.secretKeyRef: Secret release/psk has no key ''secret'': add it to the Secret, or correct secretKeyRef.key.'
test_accepted_condition[no key]:
- 'spec.preSharedSecret.secretKeyRef: Secret release/psk has no key ''secret'': add it to the Secret, or correct secretKeyRef.key.'
test_accepted_condition[no such node]:
- 'spec.groups[0].secondaries[0]: this Kubernetes cluster has no Node named node2: correct the name, or add the Node. The other members run the cluster.'
test_accepted_condition[one address in two groups]:
- spec.groups[1].services[0]
test_accepted_condition[secret by value]:
- Generation 3 is accepted.
test_accepted_condition[too big]:
- 'spec.preSharedSecret.secretKeyRef: key ''secret'' of Secret release/psk holds 1025 bytes: use a secret of at most 1024 bytes.'
test_accepted_condition[what an older CRD let through]:
- spec.deadInterval
test_address_in_use_by_kubernetes_is_refused[taken0]:
- 'spec.groups[0].services[0]: 192.168.0.123 is the InternalIP of node2: choose an unused address.'
test_address_in_use_by_kubernetes_is_refused[taken1]:
- 'spec.groups[0].services[0]: 192.168.0.123 is the ExternalIP of node9: choose an unused address.'
test_address_in_use_by_kubernetes_is_refused[taken2]:
- 'spec.groups[0].services[0]: 192.168.0.123 is the address of the API server: choose an unused address.'
test_address_in_use_by_kubernetes_is_refused[taken3]:
- 'spec.groups[0].services[0]: 192.168.0.123 is in the pod network of node3: choose an unused address.'
test_agent_that_refuses_the_configuration:
- 'generation 3: groups[0].members: node1 twice.'
test_available_and_degraded_conditions[a host service that the node needs]:
- Every group has one owner, and all live members agree on it.
- 'Group cluster: node1 reports NotAllowed for Service kubelet.service.'
test_available_and_degraded_conditions[a kind that is not known here]:
- Every group has one owner, and all live members agree on it.
- node1 reports Late for Clock wall.
test_available_and_degraded_conditions[a living member is not heard by another]:
- Every group has one owner, and all live members agree on it.
- 'Heartbeats from node2 do not reach node1: check the network between them, and that the firewalls allow spec.port and IGMP or MLD.'
test_available_and_degraded_conditions[a minute after a handover, the previous owner has not reported]:
- 'node1 sees node1 as the owner of group cluster, but status.groups names node2: if this lasts, check the network between node1 and node2.'
- No member reports a problem.
test_available_and_degraded_conditions[all listen]:
- No member has claimed group cluster yet. If this lasts, run `vyos-cluster explain` to see what the members are waiting for.
- No member reports a problem.
test_available_and_degraded_conditions[an address without its interface]:
- Every group has one owner, and all live members agree on it.
- node1 reports NoInterface for Address 10.0.0.9/24.
test_available_and_degraded_conditions[an interface is down]:
- Every group has one owner, and all live members agree on it.
- node1 reports Down for Interface eth1.
test_available_and_degraded_conditions[in a handover]:
- Every group has one owner, and all live members agree on it.
- No member reports a problem.
test_available_and_degraded_conditions[just after a handover, no member has reported]:
- Every group has one owner, and all live members agree on it.
- No member reports a problem.
test_available_and_degraded_conditions[just after a handover, only the new owner has reported]:
- Every group has one owner, and all live members agree on it.
- No member reports a problem.
test_available_and_degraded_conditions[no member has reported]:
- 'No member has reported yet: if this lasts, see the Programmed condition.'
- 'node1, node2 and node3 have not reported yet: if this lasts, see the Programmed condition.'
test_available_and_degraded_conditions[no record yet]:
- node1 owns group cluster, but has not recorded this in status.groups yet. If this lasts, run `vyos-cluster explain` to see what the members are waiting for.
- No member reports a problem.
test_available_and_degraded_conditions[no side has a quorum]:
- 1 of 2 votes. Therefore, no member claims group cluster.
- 'node3 has not reported yet: if this lasts, see the Programmed condition. 1 of 2 votes.'
'test_available_and_degraded_conditions[no split brain: the last report of a dead owner]':
- Every group has one owner, and all live members agree on it.
- 'node2 is down (node1 received no heartbeats from it): check the node and its agent pod. status.nodes is out of date for node2.'
test_available_and_degraded_conditions[one does not know the group yet]:
- 'node3 sees no member as the owner of group cluster, but status.groups names node1: if this lasts, check the network between node3 and node1.'
- No member reports a problem.
test_available_and_degraded_conditions[one does not see the owner]:
- 'node3 sees no member as the owner of group cluster, but status.groups names node1: if this lasts, check the network between node3 and node1.'
- No member reports a problem.
test_available_and_degraded_conditions[one has not reported]:
- Every group has one owner, and all live members agree on it.
- 'node3 has not reported yet: if this lasts, see the Programmed condition.'
test_available_and_degraded_conditions[one side has a quorum]:
- Every group has one owner, and all live members agree on it.
- 1 of 2 votes.
test_available_and_degraded_conditions[only unicast arrives]:
- Every group has one owner, and all live members agree on it.
- node1 reports Lost for Multicast node2.
test_available_and_degraded_conditions[several things]:
- Every group has one owner, and all live members agree on it.
- node1 reports Down for Interface eth1. node1 reports Silent for Monitor 10.0.0.1.
test_available_and_degraded_conditions[split brain]:
- 'node1 and node2 do not receive each other''s heartbeats, so each of them owns group cluster: restore the network between them.'
- 'node1 and node2 do not receive each other''s heartbeats, so each of them owns group cluster: restore the network between them. Heartbeats from node2 do not reach node1: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node1 do not reach node2: check the network between them, and that the firewalls allow spec.port and IGMP or MLD.'
test_available_and_degraded_conditions[taken over from a dead one]:
- Every group has one owner, and all live members agree on it.
- 'node1 is down (node2 and node3 received no heartbeats from it): check the node and its agent pod. status.nodes is out of date for node1.'
test_available_and_degraded_conditions[the kernel of a member that is down still replies]:
- Every group has one owner, and all live members agree on it.
- 'node3 has not reported yet: if this lasts, see the Programmed condition. node1 reports Blocked for Link eth0.'
test_available_and_degraded_conditions[the owner is dead and no member has taken over]:
- node1, the last owner of group cluster, is down, and no member has reported a takeover. If this lasts, run `vyos-cluster explain` to see what the members are waiting for.
- 'node1 is down (node2 and node3 received no heartbeats from it): check the node and its agent pod. status.nodes is out of date for node1.'
test_available_and_degraded_conditions[the owner released the group]:
- node1 released group cluster, and no member has reported a takeover. If this lasts, run `vyos-cluster explain` to see what the members are waiting for.
- No member reports a problem.
test_available_and_degraded_conditions[the owner's entry is gone]:
- node1, the last owner of group cluster, does not report. If this lasts, run `vyos-cluster explain` to see what the members are waiting for.
- 'node1 has not reported yet: if this lasts, see the Programmed condition.'
test_available_and_degraded_conditions[the record is behind]:
- node2 owns group cluster, but status.groups still names node1. If this lasts, run `vyos-cluster explain` to see what the members are waiting for.
- No member reports a problem.
test_available_and_degraded_conditions[well]:
- Every group has one owner, and all live members agree on it.
- No member reports a problem.
test_cluster_created_paused_starts_when_resumed:
- Generation 3 is not applied, because spec.paused is true. No member runs this cluster yet.
test_conflict_with_a_new_node_is_reported_and_the_address_kept:
- 'spec.groups[0].services[0]: 192.168.0.123 is now the InternalIP of node3, too: set the kubelet''s --node-ip, or use another shared address.'
test_invalid_edit_keeps_the_previous_configuration_and_its_conditions:
- 'Generation 4 is not accepted (InvalidSpec): see the Accepted condition. The members keep generation 3.'
test_member_heard_by_its_peers_is_alive_without_its_node[deleted]:
- 'node2 is not a Node of this Kubernetes cluster (spec.groups[0].secondaries[0]): correct the name, or add the Node. status.nodes may be out of date for node2.'
test_member_heard_by_its_peers_is_alive_without_its_node[silent]:
- 'node2 has a kubelet that does not report: check the Node and its connection to the API server. status.nodes may be out of date for node2.'
test_members_without_heartbeat_links_are_not_reported_as_dead:
- node1 reports Missing for Heartbeat eth9. node2 reports Missing for Heartbeat eth9. Therefore, no member claims group cluster.
test_message_names_only_the_first_members:
- Waiting for node00, node01, node02, node03, node04, node05, node06, node07 and 12 more.
test_missing_agent_that_reported_before_keeps_the_spec_accepted:
- 'spec.groups[0].secondaries[1]: there is no agent pod on node3: check the nodeSelector, tolerations and Events of the agents'' DaemonSet (kubectl describe), or name another Node. The other members run the cluster.'
test_missing_member_is_reported_with_the_reason:
- 'node1 has a heartbeat container that crashes: read its log. node2 has a kubelet that does not report: check the Node and its connection to the API server. node3 has no agent pod (spec.groups[0].secondaries[1]): check the nodeSelector, tolerations and Events of the agents'' DaemonSet (kubectl describe), or name another Node. No agent is left to report who owns the groups.'
test_mistake_comes_with_its_advice[IPv6 address]:
- 'Every group is served. Group cluster: monitor fd00:0:0:7:: is unreachable from node2: CHECK THE ROUTE.'
test_mistake_comes_with_its_advice[Node was always off]:
- 'Every group is served. node2 has a kubelet that does not report: check the Node and its connection to the API server. Group cluster has no standby that could take over.'
test_mistake_comes_with_its_advice[agent never starts]:
- 'Every group is served. node2 has an agent that is starting or restarting: if this lasts, check its pod with kubectl describe and kubectl logs. Group cluster has no standby that could take over.'
test_mistake_comes_with_its_advice[an agent's problem]:
- 'Every group is served. Group cluster: eth0 of node2 fails: REPLACE IT.'
test_mistake_comes_with_its_advice[chart value]:
- 'Every group is served. Group cluster: ssh.service may not run on node2, because no unit is allowed: in the chart, set agents.hostServices.enabled=true (static pod: --host-services).'
test_mistake_comes_with_its_advice[dead node]:
- 'Every group is served. node1 is down (node2 received no heartbeats from it): check the node and its agent pod. Group cluster has no standby that could take over.'
test_mistake_comes_with_its_advice[maintenance]:
- 'Every group is served. node2 is in maintenance: remove it from the group''s maintenance. Group cluster has no standby that could take over.'
test_mistake_comes_with_its_advice[no Node]:
- 'Every group is served. spec.groups[0].secondaries[0]: this Kubernetes cluster has no Node named typo: correct the name, or add the Node. The other members run the cluster.'
test_mistake_comes_with_its_advice[no Secret]:
- 'spec.preSharedSecret.secretKeyRef: there is no Secret release/psk: create it with the key ''secret''.'
test_mistake_comes_with_its_advice[no label at all]:
- 'spec.groups[0].primary: there is no agent pod on node1: to match the agents'' nodeSelector, run `kubectl label --overwrite node node1 router=true`. spec.groups[0].secondaries[0]: there is no agent pod on node2: to match the agents'' nodeSelector, run `kubectl label --overwrite node node2 router=true`.'
test_mistake_comes_with_its_advice[no label]:
- 'Every group is served. spec.groups[0].secondaries[0]: there is no agent pod on node2: to match the agents'' nodeSelector, run `kubectl label --overwrite node node2 router=true`. The other members run the cluster.'
test_mistake_comes_with_its_advice[rejected pods]:
- 'node1 has no agent pod, and the API server rejects the DaemonSet''s pods (denied: a (b: c). d): admit them in the agents'' namespace. node2 has no agent pod, and the API server rejects the DaemonSet''s pods (denied: a (b: c). d): admit them in the agents'' namespace. No agent is left to report who owns the groups.'
test_mistake_comes_with_its_advice[silent, but heard by its peer]:
- 'Every group is served. node1 has a kubelet that does not report: check the Node and its connection to the API server. status.nodes may be out of date for node1.'
test_mistake_comes_with_its_advice[taint]:
- 'Every group is served. spec.groups[0].secondaries[0]: there is no agent pod on node2: check the nodeSelector, tolerations and Events of the agents'' DaemonSet (kubectl describe), or name another Node. The other members run the cluster.'
test_move_creates_an_event[entry0-previous0-Takeover-Warning]:
- node1 sent no heartbeats for the dead interval, so node2 took over group cluster (epoch 7).
test_move_creates_an_event[entry1-previous1-Takeover-Warning]:
- The previous owner sent no heartbeats for the dead interval, so node2 took over group cluster (epoch 7).
test_move_creates_an_event[entry10-previous10-Settlement-Normal]:
- node1 and node2 both owned group cluster, so node2 released it and node1 keeps it (epoch 7).
test_move_creates_an_event[entry11-previous11-FromAFuture-Normal]:
- node1 owns group cluster (epoch 7).
test_move_creates_an_event[entry2-previous2-Takeover-Normal]:
- node1 left the cluster, so node2 took over group cluster (epoch 7).
test_move_creates_an_event[entry3-previous3-Takeover-Normal]:
- The previous owner released group cluster, so node2 took it over (epoch 7).
test_move_creates_an_event[entry4-previous4-FirstClaim-Normal]:
- Group cluster had no owner, so node1 claimed it (epoch 1).
test_move_creates_an_event[entry5-previous5-FirstClaim-Normal]:
- node1 owned group cluster before node2 was recorded as its owner, and keeps it (epoch 9).
test_move_creates_an_event[entry6-previous6-Failback-Normal]:
- node1 is preferred to node2 and is available again, so it took back group cluster (epoch 7).
test_move_creates_an_event[entry7-previous7-Handover-Normal]:
- A user requested the handover, so node1 took over group cluster from node2 (epoch 7).
test_move_creates_an_event[entry8-previous8-Handover-Normal]:
- node1 reaches more monitors than node2, so it took over group cluster (epoch 7).
test_move_creates_an_event[entry9-previous9-Handover-Normal]:
- A health check failed on node2, so node1 took over group cluster (epoch 7).
test_obstacle_to_a_first_claim_creates_one_event[problem0-NoHeartbeatLink]:
- node1 reports Missing for Heartbeat eth0 (spec.interfaces[0] and spec.groups[0].services[0]).
test_obstacle_to_a_first_claim_creates_one_event[problem1-AddressOccupied]:
- node1 reports Occupied for Address 192.168.0.123/24/eth0 (spec.groups[0].services[0]).
test_obstacle_to_a_first_claim_creates_one_event[problem2-AddressOccupied]:
- node1 reports InUse for Address 192.168.0.123/24/eth0 (spec.groups[0].services[0]).
test_obstacle_to_a_first_claim_creates_one_event[problem3-None]: []
test_obstacles_to_a_first_claim_set_conditions[an address of another host]:
- node1 reports InUse for Address 192.168.0.123/24/eth0 (spec.groups[0].services[0]).
- node1 reports InUse for Address 192.168.0.123/24/eth0 (spec.groups[0].services[0]).
test_obstacles_to_a_first_claim_set_conditions[an address that a member has permanently]:
- node2 reports Occupied for Address 192.168.0.123/24/eth0 (spec.groups[0].services[0]). Therefore, no member claims group cluster.
- node2 reports Occupied for Address 192.168.0.123/24/eth0 (spec.groups[0].services[0]).
test_obstacles_to_a_first_claim_set_conditions[an address that the owner has permanently]:
- Every group has one owner, and all live members agree on it.
- node1 reports Occupied for Address 192.168.0.123/24/eth0 (spec.groups[0].services[0]).
test_obstacles_to_a_first_claim_set_conditions[an owner goes on without a link]:
- Every group has one owner, and all live members agree on it.
- node1 reports Missing for Heartbeat eth9.
test_obstacles_to_a_first_claim_set_conditions[no heartbeat link anywhere]:
- node1 reports Missing for Heartbeat eth9. node2 reports Missing for Heartbeat eth9. node3 reports Missing for Heartbeat eth9. Therefore, no member claims group cluster.
- node1 reports Missing for Heartbeat eth9. node2 reports Missing for Heartbeat eth9. node3 reports Missing for Heartbeat eth9.
test_obstacles_to_a_first_claim_set_conditions[no heartbeat link at one]:
- No member has claimed group cluster yet. If this lasts, run `vyos-cluster explain` to see what the members are waiting for.
- node1 reports Missing for Heartbeat eth9.
test_older_service_has_precedence[another address]: []
test_older_service_has_precedence[another port]: []
test_older_service_has_precedence[another protocol]: []
test_older_service_has_precedence[one of several ports]:
- 'spec.ports: the Service shop/old has 192.168.0.123 port 80/TCP: use another port, or select a free address of each IP family with the annotation cluster.vyos.io/address. The ports are free on 192.168.0.124.'
'test_older_service_has_precedence[the same age: by name]': []
test_older_service_has_precedence[the same port]:
- 'spec.ports: the Service shop/old has 192.168.0.123 port 80/TCP: use another port, or select a free address of each IP family with the annotation cluster.vyos.io/address. The ports are free on 192.168.0.124.'
test_port_conflict_asks_for_a_new_address_if_too_few_are_left[a third Service has another port on all]:
- 'spec.ports: the Service shop/old has 192.168.0.123 port 80/TCP, and no suitable address of edge/cluster is free: use another port. To keep the port, each Service that has one of these ports must select only one address of each IP family, and then an administrator must add an IPv4 address to the group, and then this Service must select a free address. A Service selects addresses with the annotation cluster.vyos.io/address.'
test_port_conflict_asks_for_a_new_address_if_too_few_are_left[one each]:
- 'spec.ports: the Service shop/old has 192.168.0.123 port 80/TCP, and no suitable address of edge/cluster is free: use another port. To keep the port, an administrator must add an IPv4 address to the group, and then this Service must select a free address. A Service selects addresses with the annotation cluster.vyos.io/address.'
test_port_conflict_asks_for_a_new_address_if_too_few_are_left[only one family has a free address]:
- 'spec.ports: the Service shop/old has 192.168.0.123 port 80/TCP, and no suitable address of edge/cluster is free: use another port. To keep the port, an administrator must add an IPv6 address to the group, and then this Service must select a free address. A Service selects addresses with the annotation cluster.vyos.io/address.'
test_port_conflict_asks_for_a_new_address_if_too_few_are_left[the other would take a new address, too]:
- 'spec.ports: the Service shop/old has 10.0.0.1 port 80/TCP, and no suitable address of edge/v4 is free: use another port. To keep the port, shop/old must select only one address of each IP family, and then an administrator must add an IPv4 address to the group, and then this Service must select a free address. A Service selects addresses with the annotation cluster.vyos.io/address.'
test_port_conflict_says_that_the_service_with_all_addresses_must_select_one[all are selected]:
- 'spec.ports: the Service shop/old has 192.168.0.123 port 80/TCP, and no suitable address of edge/cluster is free: use another port. To keep the port, shop/old must select only one address of each IP family, and then this Service must select a free address. A Service selects addresses with the annotation cluster.vyos.io/address.'
test_port_conflict_says_that_the_service_with_all_addresses_must_select_one[an ignored selection]:
- 'spec.ports: the Service shop/old has 192.168.0.123 port 80/TCP, and no suitable address of edge/cluster is free: use another port. To keep the port, shop/old must select only one address of each IP family, and then this Service must select a free address. A Service selects addresses with the annotation cluster.vyos.io/address.'
test_port_conflict_says_that_the_service_with_all_addresses_must_select_one[no selection]:
- 'spec.ports: the Service shop/old has 192.168.0.123 port 80/TCP, and no suitable address of edge/cluster is free: use another port. To keep the port, shop/old must select only one address of each IP family, and then this Service must select a free address. A Service selects addresses with the annotation cluster.vyos.io/address.'
test_programmed_condition[generations0-expected0]:
- All members run generation 3.
test_programmed_condition[generations1-expected1]:
- Waiting for generation 3 on node2 (runs generation 2) and node3 (has not reported). If this lasts, check the agent pods.
test_programmed_condition[generations2-expected2]:
- Waiting for generation 3 on node2 (runs generation 0). If this lasts, check the agent pods.
test_recreated_cluster_ignores_former_reports:
- 'Generation 3 is not accepted (SecretNotFound): see the Accepted condition. No member runs this cluster yet.'
test_refusal_names_the_field[body0-InvalidAnnotation]:
- 'metadata.annotations[cluster.vyos.io/group]: is not set: set it to the names of a VyosCluster and one of its groups, such as edge/cluster.'
test_refusal_names_the_field[body1-InvalidAnnotation]:
- 'metadata.annotations[cluster.vyos.io/group]: ''edge'' is not CLUSTER/GROUP: set it to the names of a VyosCluster and one of its groups, such as edge/cluster.'
test_refusal_names_the_field[body10-InvalidAnnotation]:
- 'metadata.annotations[cluster.vyos.io/address]: has more than 1504 characters: name fewer addresses.'
test_refusal_names_the_field[body11-NoAddress]:
- 'metadata.annotations[cluster.vyos.io/address]: 10.0.0.1 is not an address of edge/cluster: use 192.168.0.123, 192.168.0.124 and 2001:db8::1.'
test_refusal_names_the_field[body12-NoAddress]:
- 'spec.ipFamilies: edge/units has no IPv4 address: add one to the group, or change ipFamilies or ipFamilyPolicy.'
test_refusal_names_the_field[body13-NoAddress]:
- 'spec.ipFamilies: edge/v4 has no IPv6 address: add one to the group, or change ipFamilies or ipFamilyPolicy.'
test_refusal_names_the_field[body14-NoAddress]:
- 'spec.ipFamilies: edge/v4 has no IPv6 address: add one to the group, or change ipFamilies or ipFamilyPolicy.'
test_refusal_names_the_field[body15-NoAddress]:
- 'spec.ipFamilies: edge/cluster has no IPv4 address that cluster.vyos.io/address selects: add one to the group, or change ipFamilies or ipFamilyPolicy.'
test_refusal_names_the_field[body2-InvalidAnnotation]:
- 'metadata.annotations[cluster.vyos.io/group]: ''/cluster'' is not CLUSTER/GROUP: set it to the names of a VyosCluster and one of its groups, such as edge/cluster.'
test_refusal_names_the_field[body3-InvalidAnnotation]:
- 'metadata.annotations[cluster.vyos.io/group]: ''edge/cluster/x'' is not CLUSTER/GROUP: set it to the names of a VyosCluster and one of its groups, such as edge/cluster.'
test_refusal_names_the_field[body4-InvalidAnnotation]:
- 'metadata.annotations[cluster.vyos.io/group]: ''edge/xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx'' is not CLUSTER/GROUP: set it to the names of a VyosCluster and one of its groups, such as edge/cluster.'
test_refusal_names_the_field[body5-GroupNotFound]:
- 'metadata.annotations[cluster.vyos.io/group]: there is no VyosCluster ''other'': correct the name, or create the VyosCluster.'
test_refusal_names_the_field[body6-GroupNotFound]:
- 'metadata.annotations[cluster.vyos.io/group]: VyosCluster edge has no group ''x'': use one of cluster, v4 and units.'
test_refusal_names_the_field[body7-NotAllowed]:
- 'metadata.annotations[cluster.vyos.io/group]: namespace shop may not use closed/cluster: an administrator must add to the group: namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: shop}}'
test_refusal_names_the_field[body8-InvalidAnnotation]:
- 'metadata.annotations[cluster.vyos.io/address]: ''web'' is not an IP address: write one, or several separated by commas.'
test_refusal_names_the_field[body9-InvalidAnnotation]:
- 'metadata.annotations[cluster.vyos.io/address]: '''' is not an IP address: write one, or several separated by commas.'
test_shared_address_that_is_also_a_monitor_is_refused:
- 'spec.groups[0].services[0]: 192.168.0.123 is also spec.groups[0].monitors[0]: monitor an address of another machine.'
test_status_entry_of_a_dead_agent_is_out_of_date[a standby has lost its pod]:
- 'node3 has no agent pod (spec.groups[0].secondaries[1]): check the nodeSelector, tolerations and Events of the agents'' DaemonSet (kubectl describe), or name another Node. status.nodes is out of date for node3.'
test_status_entry_of_a_dead_agent_is_out_of_date[its peers report it as dead, and it cannot report]:
- 'node3 is down (node1 received no heartbeats from it): check the node and its agent pod. status.nodes is out of date for node3.'
test_status_entry_of_a_dead_agent_is_out_of_date[no agent is left]:
- 'node1 has no agent pod (spec.groups[0].primary): check the nodeSelector, tolerations and Events of the agents'' DaemonSet (kubectl describe), or name another Node. node2 has no agent pod (spec.groups[0].secondaries[0]): check the nodeSelector, tolerations and Events of the agents'' DaemonSet (kubectl describe), or name another Node. node3 has no agent pod (spec.groups[0].secondaries[1]): check the nodeSelector, tolerations and Events of the agents'' DaemonSet (kubectl describe), or name another Node. status.nodes is out of date for node1, node2 and node3.'
test_status_entry_of_a_dead_agent_is_out_of_date[one is dead, and another cannot report]:
- 'node3 has a heartbeat container that crashes: read its log. node2 has a kube-sync container that crashes: read its log. status.nodes is out of date for node3. status.nodes may be out of date for node2.'
test_status_entry_of_a_dead_agent_is_out_of_date[one never had an agent, so has no entry that could be stale]:
- 'node1 has a heartbeat container that crashes: read its log. node3 has no agent pod (spec.groups[0].secondaries[1]): check the nodeSelector, tolerations and Events of the agents'' DaemonSet (kubectl describe), or name another Node. status.nodes is out of date for node1.'
test_status_entry_of_a_dead_agent_is_out_of_date[the owner is alive and cannot report]:
- 'node1 has a kube-sync container that crashes: read its log. status.nodes may be out of date for node1.'
test_status_entry_of_a_dead_agent_is_out_of_date[the owner is dead, and its peers have not reported it yet]:
- 'node1 has a heartbeat container that crashes: read its log. status.nodes is out of date for node1.'
test_status_entry_of_a_dead_agent_is_out_of_date[the report of a dead member is ignored]:
- 'node1 has a heartbeat container that crashes: read its log. status.nodes is out of date for node1.'
test_unusable_public_key_is_reported_without_affecting_other_members:
- 'The publicKey of node1 in status.nodes is invalid, so the operator cannot send heartbeat keys there: restart the agent pod, which publishes a new one.'
test_vanished_member_does_not_count_as_split_brain[a partition in which all members restarted]:
- 'node1 and node2 do not receive each other''s heartbeats, so each of them owns group cluster: restore the network between them. Heartbeats from node2 do not reach node1: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node3 do not reach node1: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node4 do not reach node1: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node1 do not reach node2: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node1 do not reach node3: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node1 do not reach node4: check the network between them, and that the firewalls allow spec.port and IGMP or MLD.'
test_vanished_member_does_not_count_as_split_brain[a partition that also separates one Node from Kubernetes]:
- 'node1 and node2 do not receive each other''s heartbeats, so each of them owns group cluster: restore the network between them. node1 has a kubelet that does not report: check the Node and its connection to the API server. status.nodes may be out of date for node1. Heartbeats from node2 do not reach node1: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node3 do not reach node1: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node4 do not reach node1: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node1 do not reach node2: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node1 do not reach node3: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. There is 1 more problem.'
'test_vanished_member_does_not_count_as_split_brain[a partition: its pod runs and its Node answers]':
- 'node1 and node2 do not receive each other''s heartbeats, so each of them owns group cluster: restore the network between them. Heartbeats from node2 do not reach node1: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node3 do not reach node1: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node4 do not reach node1: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node1 do not reach node2: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node1 do not reach node3: check the network between them, and that the firewalls allow spec.port and IGMP or MLD. Heartbeats from node1 do not reach node4: check the network between them, and that the firewalls allow spec.port and IGMP or MLD.'
test_vanished_member_does_not_count_as_split_brain[a third member hears it]:
- 'Heartbeats from node1 do not reach node2: check the network between them, and that the firewalls allow spec.port and IGMP or MLD.'
test_vanished_member_does_not_count_as_split_brain[the last member failed with its Node after the others, which are back]:
- 'node1 is down (node2, node3 and node4 received no heartbeats from it): check the node and its agent pod. status.nodes is out of date for node1.'
test_vanished_member_does_not_count_as_split_brain[the other members restarted after one had failed]:
- 'node1 is down (node2, node3 and node4 received no heartbeats from it): check the node and its agent pod. status.nodes is out of date for node1.'
test_vanished_member_does_not_count_as_split_brain[two members failed that had heard each other]:
- 'node1 is down (node2 and node3 received no heartbeats from it): check the node and its agent pod. node4 is down (node2 and node3 received no heartbeats from it): check the node and its agent pod. status.nodes is out of date for node1 and node4.'
test_verified_condition[a rival]:
- node1 reports TwoMACs for Answer 192.168.0.123. node2 reports WrongMAC for Answer 192.168.0.123.
test_verified_condition[no answer]:
- node2 reports NoAnswer for Answer 192.168.0.123.
test_verified_condition[no member reports a problem]:
- Only the owner replies for each address.
test_verified_condition[no other member]:
- Group cluster has no other live member, so its addresses cannot be checked.
test_verified_condition[no owner]:
- Group cluster has no owner, so its addresses cannot be checked.
test_without_reporting_agents_no_key_is_removed[all Nodes are gone]:
- 'The heartbeat key is being changed, step 2 of 3: the members start to send with the new key. Waiting for node2.'
test_without_reporting_agents_no_key_is_removed[all Nodes are silent]:
- 'The heartbeat key is being changed, step 2 of 3: the members start to send with the new key. Waiting for node2.'
test_without_reporting_agents_no_key_is_removed[no agent has a pod]:
- 'The heartbeat key is being changed, step 2 of 3: the members start to send with the new key. Waiting for node2.'
