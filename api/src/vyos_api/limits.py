"""Maximum lengths and counts in a VyosCluster. Standard library only.

The limits of the spec keep its CEL rules within the API server's cost limit. Kubernetes 1.31 estimates more than 1.34,
because it ignores maxLength for a duration; tests/chart/test_release.py installs the CRD on both. If a status exceeds a
limit, the API server rejects all of it, so its writers must cut their entries to these limits.

A name in the plural, such as GROUPS, is the maximum length of that list. A name that ends in _NAME or _TEXT is a
maximum number of characters.
"""

from __future__ import annotations

GROUP_NAME = 63
"""The longest group name. `vyos-cluster-group-<group>` must fit into the 128 bytes of a field manager's name."""
NODE_NAME = 253
"""The API server's limit for node names (RFC 1123 subdomain)."""
INTERFACE_NAME = 127
"""Linux: 15 characters for a name (IFNAMSIZ), 127 for an alternative name (ALTIFNAMSIZ, linux/if.h)."""
SERVICE_TEXT = 128
ADDRESS_TEXT = 45
"""INET6_ADDRSTRLEN without the terminating NUL."""
DURATION_TEXT = 20
SECRET_BYTES = 1024
"""The maximum size of a pre-shared secret. A longer value is probably a file and not a passphrase."""

INTERFACES = 8
GROUPS = 32
SECONDARIES = 31
SERVICES = 512
MONITORS = 16
ROUTES = 256
RULES = 16
"""The maximum number of rules per group. Even with 32 groups, they come before the main table's rule by default."""
NETWORKS = 256
CLUSTER_TOTAL = 1_024
"""The maximum number of services of all groups together, and likewise of routes and of networks. It keeps frames, the
status, the ConfigMaps and the guardian's plan within their limits."""
NETWORK_TEXT = 49
"""The length of the longest address, followed by "/128"."""
REQUIREMENTS = 8
"""The maximum number of requirements in one label selector."""
LABEL_VALUES = 64
"""The maximum number of values in one requirement."""
LABEL_KEY = 317
"""Kubernetes' limit for the length of a label's key: a prefix of 253 characters, '/', and a name of 63."""
LABEL_VALUE = 63
"""Kubernetes' limit for the length of a label's value."""
CHECKS = 8
"""The maximum number of checks of one group in a spec."""
CHECK_NAME = 63
CHECK_INTERVAL_LEAST = "100ms"
CHECK_INTERVAL_MOST = "1h"
CHECK_TIMEOUT_LEAST = "10ms"
CHECK_TIMEOUT_MOST = "30s"
CHECK_RUNS = 100
"""The maximum of a check's `fall` and `rise`."""
GROUP_CHECKS = 14
"""The maximum number of checks in one group, including the checks for Kubernetes Services."""
UNDECIDED = MONITORS + GROUP_CHECKS
"""The maximum number of monitors and checks of one group that the status lists as undecided."""
SERVICE_CHECK_NAME = 135
"""`Service NAMESPACE/NAME`. Both names are DNS labels with at most 63 characters (RFC 1123)."""
FORWARDING_ADDRESSES = 8
PACKET_LEAST = 64
"""The minimum size of an echo request in bytes. It fits the IPv6 headers and a token."""
PACKET_MOST = 9_216
"""The maximum size of an echo request in bytes: a jumbo frame."""
IGNORED_CHAINS = 64
CHAIN_PATTERN = 256
HTTP_PATH = 256
COMMAND = 64
MAINTENANCE = 32
ANNOUNCEMENTS = 100
"""The maximum number of announcements of an address after a takeover."""
INTERVAL_UNDER = "30s"
"""The keepalive, dead and monitor dead intervals must be shorter than this."""
NODE_ADDRESSES = 8
"""The maximum number of a node's addresses that receive unicast frames. A node normally has one per IP family."""
MEMBERS = 64
"""The maximum number of members. With 64 members and 32 groups, a status has 0.5 MB, a third of etcd's limit."""

DEAD_MS_MAX = 60_000
"""The longest dead interval in a frame, whose age fields go up to 65.5 s. The API limits it to less than 30 s."""
EPOCH_MAX = 2**53 - 1
"""The largest integer that all JSON readers represent exactly (RFC 8259 section 6)."""
OWNERS_TEXT = 256
"""The maximum length of status.owners, the summary for `kubectl get`. The operator cuts longer text."""
ADDRESSES_SHOWN = 3
"""The number of addresses in status.addresses, the summary for `kubectl get`. The operator counts the others."""
ADDRESSES_TEXT = 256
"""The maximum length of status.addresses."""
PROBLEMS = 256
"""The maximum number of problems in one node's entry. The agent omits the rest."""
PROBLEM_TEXT = 256
"""The maximum length of a problem's name, message or cause. The agent truncates longer text."""
PROBLEM_BYTES = 768 * 1024
"""The maximum total size of all members' problems. It is half of etcd's default object limit of 1.5 MiB."""
PUBLIC_KEY_TEXT = 44
"""The 32 bytes of an X25519 key in Base64."""
REASON_TEXT = 64
STATE_TEXT = 32
VERSION_TEXT = 64
CONDITIONS = 16
CONDITION_MESSAGE = 32_768
"""The limits of metav1.Condition: message 32768, reason 1024, type 316 characters."""
CONDITION_REASON = 1024
CONDITION_TYPE = 316

AGENT_LEASE_S = 40
"""How long an agent's status entries stay valid after it last renewed its Lease. A kubelet's Lease lasts as long."""
UPLINKS = 4
"""The maximum number of a group's uplinks."""
UPLINK_ADDRESSES = 8
"""The maximum number of addresses on all uplinks of a group. They must fit into a frame."""


def probed_next_hops(addresses: int, routes: int) -> int:
    """Return how many next hops of a group its members probe. The results share one datagram with its interfaces."""
    is_large_group = addresses + routes > 256
    return 10 if is_large_group else 32
