"""Netlink sockets, their framing, and socket filters. The daemon and the sync process share them."""

from vyos_agent.netlink import lazy_package

lazy_package.defer("pyroute2")  # must run before this package imports any pyroute2 module
