"""The sync process: copies the conntrack entries of each group from its owner's kernel to those of its standbys.

It is a child of the heartbeat daemon, which configures it (`vyos_agent.sync_protocol`) and never waits for it.
docs/protocol.md, section 29, describes the stream.

An entry takes this way:

    owner:    table (events, dumps) -> classifier (which group?) -> sender -> stream
    standby:  stream -> receiver -> writer (conflicts with local entries) -> table

`merge` sends entries in the other direction, from a previous owner. `sweeper`, `expiry` and `stale_nat` remove entries
that are out of date. `host_settings`, `asymmetry` and `uncopied` find problems for the status.
`firewall` reads the ruleset.
"""

from vyos_agent.netlink import lazy_package

lazy_package.defer("pyroute2")  # must run before this package imports any pyroute2 module
