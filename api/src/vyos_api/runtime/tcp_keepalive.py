"""Socket options with which a watch notices that its API server has gone without closing the connection."""

import socket

SOCKET_OPTIONS = (
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 5),
    (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 3),
    (socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3),
    # The kernel sends no keepalive probes while a request is unacknowledged, and would retransmit that for 15 min.
    (socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 14_000),
)
"""The arguments of `setsockopt` that end a connection after 14 s without a reply from the server's kernel."""
