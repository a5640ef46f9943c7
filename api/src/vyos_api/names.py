"""Names that several processes must compute identically: labels, Kubernetes objects and field managers.

Standard library only, and without access to the API server.
"""

from __future__ import annotations

import hashlib

from vyos_api import limits

GROUP = "cluster.vyos.io"
VERSION = "v1alpha1"
API_VERSION = f"{GROUP}/{VERSION}"
KIND = "VyosCluster"
PLURAL = "vyosclusters"

KILL_DAEMON = "systemctl kill -s KILL vyos-cluster"
"""The command that ends a hung daemon, which systemd then starts again. `systemctl restart` would wait for 90 s."""
SYSTEMD_UNITS = "/run/systemd/units"
"""The directory in which systemd lists its running units. It shows the daemon when the host shuts down."""
PACKAGE_DOCUMENTS = "/usr/share/doc/vyos-cluster"
"""Where the Debian package installs the folders docs and examples."""

DNS_LABEL = "[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"
"""Regular expression for names of VyosClusters and namespaces (RFC 1123)."""
DNS_SUBDOMAIN = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*"
"""Regular expression for names of Nodes and Secrets (RFC 1123). They have at most limits.NODE_NAME characters."""

LABEL_CLUSTER = f"{GROUP}/cluster"
"""Label of every child object: the name of its VyosCluster. It is empty on the Lease of an agent."""
LABEL_NODE = f"{GROUP}/node"
"""Label of a ConfigMap and of an agent's Lease: the member that it is for, shortened by `short`."""
ANNOTATION_NODE = f"{GROUP}/node-name"
"""Annotation of a ConfigMap: the full name of the member that it is for."""

ANNOTATION_MEMBERS = f"{GROUP}/members"
"""Annotation of a Lease: the members that may hold it, separated by commas."""
ANNOTATION_GENERATION = f"{GROUP}/generation"
"""Annotation of a Lease: the generation of the newest configuration that a member may have."""

LOAD_BALANCER_CLASS = f"{GROUP}/vyoscluster"
"""loadBalancerClass of the Services to which the operator assigns shared addresses."""
ANNOTATION_GROUP = f"{GROUP}/group"
"""Annotation of a LoadBalancer Service: the group whose addresses it gets, as CLUSTER/GROUP."""
ANNOTATION_ADDRESS = f"{GROUP}/address"
"""Optional annotation of a LoadBalancer Service: the addresses of the group that it gets, separated by commas."""

POLICY_PARAMETERS = f"shared-addresses.{GROUP}"
"""The Secret in the agents' namespace that the admission policy for externalIPs reads."""
ANNOTATION_SHARED_ADDRESSES = f"{GROUP}/shared-addresses"
"""Annotation of the Secret POLICY_PARAMETERS: the shared addresses of all clusters, separated by commas."""
ANNOTATION_GATEWAY_EXISTS = f"{GROUP}/gateway-exists"
"""Annotation of the Secret POLICY_PARAMETERS: "true" while any cluster is a gateway, and otherwise "false"."""

FILE_UID = "file"
"""The UID of a cluster that was read from a file, and not from Kubernetes."""
AGENT_LABELS = {"app.kubernetes.io/part-of": "vyos-cluster", "app.kubernetes.io/component": "agent"}
AGENT_SELECTOR = ",".join(f"{key}={value}" for key, value in AGENT_LABELS.items())
"""The labels of the agents' pods that do not depend on the name of the Helm release, and a label selector for them."""
LABEL_HEARTBEAT = f"{GROUP}/heartbeat"
"""Label of a Node and of agents' pods. With the value "static", the heartbeat daemon runs in a static pod."""
OWNER_LABEL_PREFIX = f"owner.{GROUP}/"
"""The prefix of each `owner_label`. The chart's admission policy lets the operator change no other Node labels."""

CONFIG_KEY = "config.json"
"""Key of the NodeConfig in a member's ConfigMap."""
SEALED_KEYS_KEY = "keys.sealed.json"
"""Key of the encrypted KeySet in a member's ConfigMap."""
KEYS_KEY = "keys.json"
"""Key of the KeySet in a cluster's Secret, which only the operator can read."""
SECRET_TYPE = f"{GROUP}/heartbeat-key"

OPERATOR_MANAGER = "vyos-cluster-operator"
"""Field manager of the operator, for child objects and for its part of the status."""

LEASE_MANAGER = "vyos-cluster-witness"
"""Field manager with which agents write the holder of a Lease."""

SHORT_HEAD = 52
SHORT_HASH = 10
"""The number of hash digits in a shortened name. With a prefix of 52 characters and '-', they fill a label value."""


def short(node: str) -> str:
    """Return a node's name, shortened to its beginning and a hash if it exceeds the 63 characters of a label value."""
    if len(node) <= limits.LABEL_VALUE:
        return node
    digest = hashlib.sha256(node.encode()).hexdigest()[:SHORT_HASH]
    return f"{node[:SHORT_HEAD].rstrip('.-')}-{digest}"


def config_map(cluster: str, node: str) -> str:
    """Return the name of the ConfigMap with the NodeConfig of `node`. It is unique, as a cluster's name has no dot."""
    return f"{cluster}.{short(node)}"


def owner_label(cluster: str, group: str) -> str:
    """Return the key of the label on the Node of a group's owner. It is unique, as neither name has a dot."""
    return f"{OWNER_LABEL_PREFIX}{cluster}.{group}"


def key_secret(cluster: str) -> str:
    """Return the name of the Secret with a cluster's heartbeat keys. Only the operator can read it."""
    return cluster


def witness_lease(cluster: str) -> str:
    """Return the name of the Lease with the vote of the Kubernetes API, in the agents' namespace."""
    return cluster


def agent_lease(node: str) -> str:
    """Return the name of the Lease that a node's agent renews. The dot keeps it distinct from any witness Lease."""
    return f"agent.{short(node)}"


def node_manager(node: str) -> str:
    """Return the field manager with which an agent writes its own entry in status.nodes."""
    return f"vyos-cluster-node-{short(node)}"


def group_manager(group: str) -> str:
    """Return the field manager of an entry in status.groups. Agents share it, so a new owner can replace the entry."""
    return f"vyos-cluster-group-{group}"
