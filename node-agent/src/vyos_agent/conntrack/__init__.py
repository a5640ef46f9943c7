"""The sync process: copies the conntrack entries of each group from its owner's kernel to those of its standbys.

It is a child of the heartbeat daemon, which configures it (`vyos_agent.sync_protocol`) and never waits for it.
docs/protocol.md, section 29, describes the stream.
"""

from vyos_agent.netlink import lazy_package

lazy_package.defer("pyroute2")  # must run before this package imports any pyroute2 module
