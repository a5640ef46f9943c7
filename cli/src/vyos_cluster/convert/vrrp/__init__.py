"""Conversion of VRRP, as configured on two or more routers, to one VyosCluster.

`vyos` and `keepalived` read the configuration of a router into the types of `model`. `merger` combines the routers.
"""
