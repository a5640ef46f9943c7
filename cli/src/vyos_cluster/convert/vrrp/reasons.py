"""Explanations for VRRP options that a VyosCluster does not have, and what to do instead.

Both syntaxes have these options, with different names. docs/from-keepalived.md lists all options.
"""

from __future__ import annotations

NO_OPTION = "not converted: a VyosCluster has no such option"
DEFAULT = "not needed: a VyosCluster always does this"
NOT_VRRP = "not converted: heartbeats are not VRRP"
VRID = "not converted: heartbeats contain the cluster's name instead"
PASSWORD = "not converted: VRRP sends it unencrypted, so do not use it again; create a new pre-shared secret"  # noqa: S105 - a message
PRIMARY_LINK = "a member that loses the link of one of the group's addresses releases the group nevertheless"
SCRIPT = "not converted, so it no longer moves the group: add a health check (checks), which can run an executable"
NO_ACCEPT = (
    "not converted: the services of the router, such as SSH, become reachable at the shared addresses; by hand: to "
    "prevent that, add a firewall rule to the input chain that drops packets to them, except neighbor discovery"
)
NOTIFY = "not converted, so nothing is notified any more: use hooks, or the control socket of the agent"
ARP_TIMES = "not converted: announcements.interval applies to all announcements, and is 200ms by default"
SOURCE = "not converted: heartbeats are sent from the address of the interface"
MULTICAST = "not converted: set mcastGroup if heartbeats need another group than 239.251.252.253"
SNMP = "not converted: use the status of the VyosCluster, or Prometheus metrics"
ALERT = "not converted: use Events, or the Prometheus alerts of the chart"
LVS = "not converted: keep keepalived for it, without its VRRP blocks"
ROUTING = "by hand: add it in the hook `acquire`, and remove it in the hook `release`"
HOST = "not converted: leave it to the network configuration of the host"
TWO_ROUTERS = "if this file has two routers, give each a file of its own"
