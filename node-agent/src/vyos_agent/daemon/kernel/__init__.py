"""Links, addresses, routes, rules and nftables in the kernel, over netlink."""

from vyos_agent.netlink import lazy_package

lazy_package.defer("pyroute2")  # before any module of this package imports a part of it
