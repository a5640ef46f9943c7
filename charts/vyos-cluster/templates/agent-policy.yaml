{{- if .Values.policy.enabled }}
{{- $account := printf "system:serviceaccount:%s:%s" (include "vyos-cluster.agentsNamespace" .) (include "vyos-cluster.agentName" .) }}
# RBAC lets an agent patch the status of any VyosCluster. This policy restricts it to the entry of its own node (the
# node of its token: authentication.kubernetes.io/node-name, Kubernetes 1.30 and later), and to entries of groups of
# which its node is a member, with itself as the owner. A server-side apply is an UPDATE here. The CRD's own rules are
# checked first: an epoch never decreases, and a new owner needs a higher epoch.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "vyos-cluster.agentName" . }}-status
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [cluster.vyos.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [vyosclusters, vyosclusters/status]
  matchConditions:
    - name: agents-only
      expression: request.userInfo.username == {{ $account | squote }}
  variables:
    - name: node
      expression: >-
        has(request.userInfo.extra) && 'authentication.kubernetes.io/node-name' in request.userInfo.extra
        ? request.userInfo.extra['authentication.kubernetes.io/node-name'][0] : ''
    - name: oldStatus
      expression: "oldObject != null && has(oldObject.status) ? oldObject.status : {}"
    - name: newStatus
      expression: "has(object.status) ? object.status : {}"
    - name: oldNodes
      expression: variables.oldStatus.?nodes.orValue([])
    - name: newNodes
      expression: variables.newStatus.?nodes.orValue([])
    - name: oldGroups
      expression: variables.oldStatus.?groups.orValue([])
    - name: newGroups
      expression: variables.newStatus.?groups.orValue([])
    - name: changed
      expression: variables.newGroups.filter(n, !variables.oldGroups.exists(o, o == n))
    - name: manager
      expression: request.options.?fieldManager.orValue('')
    # The manager of a node with a longer name has its first 52 characters and a hash, which CEL cannot compute.
    - name: isOwnManager
      expression: >-
        size(variables.node) <= 63 ? variables.manager == 'vyos-cluster-node-' + variables.node
        : variables.manager.startsWith('vyos-cluster-node-' + variables.node.substring(0, 52).find('^.*[^.-]') + '-')
    # The parts of the status that the manager has after this request, such as {"f:groups": {"k:{\"name\":\"g1\"}": …}}.
    - name: managed
      expression: >-
        object.metadata.?managedFields.orValue([]).filter(m, m.manager == variables.manager && m.operation == 'Apply')
        .map(m, m.fieldsV1[?'f:status'].orValue({}))
    - name: isGroupManager
      expression: >-
        variables.manager.startsWith('vyos-cluster-group-') && variables.managed.all(parts, parts.all(k, k == 'f:groups')
        && parts[?'f:groups'].orValue({}).all(key,
        key == 'k:{"name":"' + variables.manager.substring(size('vyos-cluster-group-')) + '"}'))
  validations:
    - expression: request.subResource == 'status' && request.operation == 'UPDATE'
      message: an agent may change nothing but the status
      reason: Forbidden
    - expression: variables.node != ''
      message: "the agent's token is not bound to a node (authentication.kubernetes.io/node-name is missing)"
      reason: Forbidden
    - expression: >-
        variables.oldNodes.filter(n, n.name != variables.node) == variables.newNodes.filter(n, n.name != variables.node)
      messageExpression: "'the agent on ' + variables.node + ' may change only status.nodes[name=' + variables.node + ']'"
      reason: Forbidden
    - expression: variables.oldGroups.all(o, variables.newGroups.exists(n, n.name == o.name))
      message: an agent must not remove an entry from status.groups
      reason: Forbidden
    - expression: variables.changed.all(n, n.owner == variables.node)
      messageExpression: "'the agent on ' + variables.node + ' may write only groups that it owns itself'"
      reason: Forbidden
    - expression: >-
        variables.changed.all(n, variables.oldGroups.all(o, o.name != n.name
        || n.epoch > o.epoch || (n.epoch == o.epoch && o.owner == variables.node)))
      message: a group can be taken only with a higher epoch
      reason: Forbidden
    # Without this limit, a compromised agent could use up all epochs with one write. An agent whose epoch is further
    # ahead reaches it in several writes.
    - expression: >-
        variables.changed.all(n, variables.oldGroups.exists(o, o.name == n.name)
        ? variables.oldGroups.all(o, o.name != n.name || n.epoch - o.epoch <= 1000)
        : n.epoch <= 1000)
      message: an epoch may rise by at most 1000 in one write
      reason: Forbidden
    - expression: >-
        variables.changed.all(n, object.spec.groups.exists(g, g.name == n.name
        && (g.primary == variables.node || variables.node in g.secondaries)))
      messageExpression: "variables.node + ' is not a member of that group'"
      reason: Forbidden
    - expression: >-
        variables.newStatus.all(k, k == 'nodes' || k == 'groups'
        || (k in variables.oldStatus && variables.newStatus[k] == variables.oldStatus[k]))
        && variables.oldStatus.all(k, k == 'nodes' || k == 'groups' || k in variables.newStatus)
      message: an agent may change only status.nodes and status.groups
      reason: Forbidden
    # An apply removes the entries that its field manager has, and that it omits. If an agent could give its entry to
    # the manager of another node or of a group, the rules above would reject every later write of that manager.
    # A request without a manager is no apply.
    - expression: variables.manager == '' || variables.isOwnManager || variables.isGroupManager
      message: an agent must use the field manager of its own node, or that of a group for only that group's entry
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "vyos-cluster.agentName" . }}-status
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
spec:
  policyName: {{ include "vyos-cluster.agentName" . }}-status
  validationActions: [Deny]
---
# RBAC lets an agent patch any Lease in the agents' namespace: the vote of the Kubernetes API (`quorum: Witness`). This
# policy restricts it to Leases of clusters of which its node is a member. It can make only its own node the holder, and
# can release only what its node holds. The operator writes the list of members into an annotation, which agents cannot
# change. An agent's own Lease has its node as the only member.
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: {{ include "vyos-cluster.agentName" . }}-witness
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
spec:
  failurePolicy: Fail
  matchConstraints:
    resourceRules:
      - apiGroups: [coordination.k8s.io]
        apiVersions: ["*"]
        operations: [CREATE, UPDATE]
        resources: [leases]
  matchConditions:
    - name: agents-only
      expression: request.userInfo.username == {{ $account | squote }}
  variables:
    - name: node
      expression: >-
        has(request.userInfo.extra) && 'authentication.kubernetes.io/node-name' in request.userInfo.extra
        ? request.userInfo.extra['authentication.kubernetes.io/node-name'][0] : ''
    - name: members
      expression: >-
        oldObject != null && has(oldObject.metadata.annotations)
        && 'cluster.vyos.io/members' in oldObject.metadata.annotations
        ? oldObject.metadata.annotations['cluster.vyos.io/members'].split(',') : []
  validations:
    - expression: variables.node != ''
      message: "the agent's token is not bound to a node (authentication.kubernetes.io/node-name is missing)"
      reason: Forbidden
    - expression: variables.node in variables.members
      messageExpression: "variables.node + ' is not a member of that cluster'"
      reason: Forbidden
    - expression: >-
        has(object.spec.holderIdentity) && (object.spec.holderIdentity == variables.node
        || object.spec.holderIdentity == '' && oldObject.spec.?holderIdentity.orValue('') == variables.node)
      messageExpression: "'the agent on ' + variables.node + ' may name only itself as the holder'"
      reason: Forbidden
    # 60 s is the longest dead interval that agents accept. Another member can take a Lease only after its duration.
    - expression: has(object.spec.leaseDurationSeconds) && object.spec.leaseDurationSeconds <= 60
      message: a Lease may be held for at most 60 s without a renewal
      reason: Forbidden
    - expression: >-
        object.metadata.?annotations == oldObject.metadata.?annotations
        && object.metadata.?labels == oldObject.metadata.?labels
        && object.metadata.?ownerReferences == oldObject.metadata.?ownerReferences
        && object.metadata.?finalizers == oldObject.metadata.?finalizers
      message: an agent may change only the spec of a Lease
      reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: {{ include "vyos-cluster.agentName" . }}-witness
  labels:
    {{- include "vyos-cluster.labels" (list . "agent") | nindent 4 }}
spec:
  policyName: {{ include "vyos-cluster.agentName" . }}-witness
  validationActions: [Deny]
{{- end }}
