"""Maximum lengths and counts in a VyosCluster. Standard library only.

The limits of the spec keep its CEL rules within the API server's cost limit. Kubernetes 1.31 estimates more than 1.34,
because it ignores maxLength for a duration; tests/chart/test_release.py installs the CRD on both. If a status exceeds a
limit, the API server rejects all of it, so its writers must cut their entries to these limits.
"""

from __future__ import annotations

GROUP_NAME = 63
"""`vyos-cluster-group-<group>` must fit into the 128 bytes of a field manager's name."""
NODE_NAME = 253
"""The API server's limit for node names (RFC 1123 subdomain)."""
INTERFACE_NAME = 127
"""Linux: 15 characters for a name (IFNAMSIZ), 127 for an alternative name (ALTIFNAMSIZ, linux/if.h)."""
SERVICE_TEXT = 128
ADDRESS_TEXT = 45
"""INET6_ADDRSTRLEN without the terminating NUL."""
DURATION_TEXT = 20
SECRET_BYTES = 1024
"""A Secret can hold up to 1 MiB, but a value longer than this is probably a file and not a passphrase."""

INTERFACES = 8
GROUPS = 32
SECONDARIES = 31
SERVICES = 32
MONITORS = 16
ROUTES = 32
RULES = 16
"""With 32 groups, the default priorities of all rules are lower than that of the main table."""
NETWORKS = 32
NETWORK_TEXT = 49
"""The length of the longest address, followed by "/128"."""
REQUIREMENTS, LABEL_VALUES = 8, 64
"""The requirements in one label selector, and the values in one requirement."""
LABEL_KEY, LABEL_VALUE = 317, 63
"""Kubernetes' limits for the length of a label's key and value."""
CHECKS = 8
"""Checks of one group in a spec."""
CHECK_NAME = 63
CHECK_INTERVAL_LEAST, CHECK_INTERVAL_MOST = "100ms", "1h"
CHECK_TIMEOUT_LEAST, CHECK_TIMEOUT_MOST = "10ms", "30s"
CHECK_RUNS = 100
"""Runs in a row after which a check fails or passes again."""
GROUP_CHECKS = 14
"""Checks of one group, including those of Services."""
SERVICE_CHECK_NAME = 135
"""`Service NAMESPACE/NAME`. Both names are DNS labels with at most 63 characters (RFC 1123)."""
FORWARDING_ADDRESSES = 8
PACKET_LEAST, PACKET_MOST = 64, 9_216
"""The size of an echo request: room for the headers of IPv6 and a token, and the largest common jumbo frame."""
IGNORED_CHAINS, CHAIN_PATTERN = 64, 256
HTTP_PATH = 256
COMMAND = 64
MAINTENANCE = 32
ANNOUNCEMENTS = 100
"""Announcements of an address after a takeover."""
INTERVAL_UNDER = "30s"
"""The keepalive, dead and monitor dead intervals must be shorter than this."""
NODE_ADDRESSES = 8
"""Addresses of one node that receive unicast frames. Kubernetes normally has two, one of each IP family."""
MEMBERS = 64
"""Members of one cluster. With 64 members and 32 groups, a status has half a megabyte, a third of etcd's limit."""

DEAD_MS_MAX = 60_000
"""The longest dead interval in a frame, whose age fields go up to 65.5 s. The API limits it to less than 30 s."""
EPOCH_MAX = 2**53 - 1
"""The largest integer that all JSON readers represent exactly (RFC 8259 section 6)."""
OWNERS_TEXT = 256
"""status.owners is a summary for `kubectl get`. The operator cuts longer text."""
DEVIATIONS = 256
"""Deviations in one node's entry. The agent omits the rest."""
DEVIATION_TEXT = 256
"""The name, the message and the cause of a deviation, each. The agent cuts longer text."""
DEVIATION_BYTES = 768 * 1024
"""The deviations of all members together: half of the 1.5 MiB that etcd allows for an object by default."""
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
"""How long the status entries of an agent count after the last renewal of its Lease. A kubelet has the same time."""
UPLINKS, UPLINK_ADDRESSES = 4, 8
"""The uplinks of a group, and the addresses on all of them that count as the group's. They must fit into a frame."""
