# Alert rules for the metrics of docs/monitoring.md. The chart puts them into a PrometheusRule (metrics.rules.enabled).
# The Debian package has those that use no metric of the operator.
#
# `vyoscluster` is the name of the VyosCluster. `cluster` is the Kubernetes cluster, if the monitoring adds that label.
groups:
  - name: vyos-cluster
    rules:
      - alert: VyosClusterNoOwner
        expr: sum by (cluster, vyoscluster, group) (vyos_cluster_group_owning) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Group {{ $labels.group }} of {{ $labels.vyoscluster }} has no owner among the nodes that Prometheus can scrape.
      - alert: VyosClusterSplitBrain
        # After an agent's pod has been replaced, Prometheus keeps the old pod's series for two more scrapes.
        expr: |-
          count by (cluster, vyoscluster, group) (
            min by (cluster, vyoscluster, group, instance) (vyos_cluster_group_addresses) > 0
          ) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} nodes hold addresses of group {{ $labels.group }} of {{ $labels.vyoscluster }}.'
      - alert: VyosClusterAgentSilent
        expr: vyos_cluster_agent_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The heartbeat daemon on {{ $labels.instance }} is not responding.
      - alert: VyosClusterPeerDead
        # After a restart, a daemon reports a dead peer as Unheard.
        expr: vyos_cluster_peer_state{state=~"Dead|Unheard"} == 1
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} receives no heartbeats from peer {{ $labels.peer }} of {{ $labels.vyoscluster }}.'
      - alert: VyosClusterPeerLeft
        # A peer that was shut down never becomes Dead. The delay allows for a reboot.
        expr: vyos_cluster_peer_state{state="Left"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Peer {{ $labels.peer }} of {{ $labels.vyoscluster }} has stopped its daemon, and has not returned.
      - alert: VyosClusterConfigurationRejected
        expr: vyos_cluster_agent_refused_configurations > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The heartbeat daemon on {{ $labels.instance }} has rejected a configuration; `vyos-cluster status` shows why.
      - alert: VyosClusterNoQuorum
        expr: vyos_cluster_quorum == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} has too few votes to own a group of {{ $labels.vyoscluster }}.'
      - alert: VyosClusterRouteRefused
        expr: vyos_cluster_routing_refused > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} cannot add a route or a rule of group {{ $labels.group }} of {{ $labels.vyoscluster }}; `vyos-cluster status` shows why.'
      - alert: VyosClusterNotFailoverReady
        # The reason may change while the problem lasts.
        expr: max by (cluster, vyoscluster, instance) (vyos_cluster_failover_problem) > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} reports that clients of {{ $labels.vyoscluster }} are cut off, or would be by a failover; `vyos-cluster status` shows why.'
      - alert: VyosClusterServiceDown
        # Only the owner's pods get traffic. Without the label `instance`, the alert goes on when the group moves.
        expr: |-
          max by (cluster, vyoscluster, group, check) (
            vyos_cluster_check_passes{check=~"Service .+"} and ignoring (check) vyos_cluster_group_owning == 1
          ) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.check }} may be down: the owner of group {{ $labels.group }} of {{ $labels.vyoscluster }} has no ready pod of it, or the kube-proxy there does not respond.'
      - alert: VyosClusterBadTag
        expr: sum by (cluster, vyoscluster, instance) (increase(vyos_cluster_frames_dropped_total{reason="BadTag"}[10m])) > 10
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} receives frames for {{ $labels.vyoscluster }} that fail authentication: a member has another key, or a host forges frames.'
      # The counter for a reason appears with the first move for that reason, and increase() misses that move. The
      # second term adds it, if the daemon was already scraped 15 minutes ago. increase() also extrapolates: four
      # moves can become 4.3.
      - alert: VyosClusterFlapping
        expr: |-
          sum by (cluster, vyoscluster, group) (
            increase(vyos_cluster_transitions_total{state="Owner"}[15m])
            + (
              clamp_max(min_over_time(vyos_cluster_transitions_total{state="Owner"}[15m]), 1)
              and on (instance) (vyos_cluster_agent_up offset 15m)
              unless vyos_cluster_transitions_total offset 15m
              or 0 * increase(vyos_cluster_transitions_total{state="Owner"}[15m])
            )
          ) > 4.5
        labels: {severity: warning}
        annotations:
          summary: Group {{ $labels.group }} of {{ $labels.vyoscluster }} has moved more than four times in 15 minutes.
      - alert: VyosClusterLoopLag
        expr: vyos_cluster_agent_loop_lag_seconds > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The heartbeat daemon on {{ $labels.instance }} is scheduled too late; its peers may consider it dead.
      - alert: VyosClusterAgentWeak
        expr: vyos_cluster_agent_problem > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The heartbeat daemon on {{ $labels.instance }} has a problem ({{ $labels.reason }}); `vyos-cluster status` shows the fix.
      - alert: VyosClusterNotAccepted
        expr: max by (cluster) (vyos_cluster_operator_clusters{condition="Accepted",status="False"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} VyosClusters have an invalid spec or no Secret, so edits have no effect. The Accepted condition shows why.'
      - alert: VyosClusterServiceRefused
        expr: max by (cluster) (vyos_cluster_operator_services{state="Refused"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} Services get no shared address. `kubectl get services --all-namespaces` lists them as pending, and `kubectl describe service` shows the reason.'
      - alert: VyosClusterUnavailable
        # Each operator pod reports the same clusters.
        expr: sum by (cluster) (max by (cluster, status) (vyos_cluster_operator_clusters{condition="Available",status!="True"})) > 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: '{{ $value }} VyosClusters are not Available. `kubectl get vyosclusters` lists them, and `kubectl describe` shows the reason.'
      - alert: VyosClusterNotProgrammed
        expr: |-
          (
            max by (cluster) (vyos_cluster_operator_clusters{condition="Programmed",status="False"}) - max by (cluster) (vyos_cluster_operator_paused_clusters)
            or max by (cluster) (vyos_cluster_operator_clusters{condition="Programmed",status="False"})
          ) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} VyosClusters do not run their newest spec on all members. The Programmed condition shows why.'
      - alert: VyosClusterNotVerified
        expr: max by (cluster) (vyos_cluster_operator_clusters{condition="Verified",status="False"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} VyosClusters have an address with no ARP or NDP reply, or with a reply from another host. The Verified condition shows why.'
      - alert: VyosClusterFailoverAtRisk
        expr: sum by (cluster) (max by (cluster, status) (vyos_cluster_operator_clusters{condition="FailoverReady",status!="True"})) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} VyosClusters may not survive a failover. The FailoverReady condition shows why.'
      - alert: VyosClusterFastTakeoverDisarmed
        expr: max by (cluster) (vyos_cluster_operator_clusters{condition="FastTakeoverArmed",status="False"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} VyosClusters would wait for the dead interval. The FastTakeoverArmed condition shows why.'
      - alert: VyosClusterFalseTakeover
        expr: increase(vyos_cluster_false_takeovers_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: '{{ $labels.instance }} took over from a live owner of {{ $labels.vyoscluster }}; raise fastTakeover.timeout.'
      - alert: VyosClusterDegraded
        expr: max by (cluster) (vyos_cluster_operator_clusters{condition="Degraded",status="True"}) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: '{{ $value }} VyosClusters have a problem. The Degraded condition shows why.'
      - alert: VyosClusterOperatorErrors
        expr: increase(vyos_cluster_operator_reconcile_errors_total[10m]) > 5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Reconciliation fails repeatedly; see the operator's log.
      - alert: VyosClusterOperatorNoLeader
        expr: sum by (cluster) (vyos_cluster_operator_leader) == 0 or absent(vyos_cluster_operator_leader)
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: No operator reports that it is the leader, so the status of the VyosClusters may be out of date; see the operators' pods and logs.
