"""Links, addresses, routes, rules and nftables in the kernel, over netlink."""

from vyos_agent.netlink import lazy_package

lazy_package.defer("pyroute2")  # this must run before any module of this package imports from pyroute2
