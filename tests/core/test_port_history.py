"""For how long an unstable port must work before it is trusted again (docs/protocol.md [PORT-11]).

A port is *unstable* if the replies of its neighbors stop again and again. Each `Sample` is one round of ARP requests.
Here, three of every four rounds get no reply, while the peer's port loses nothing. The port is trusted again 30 s after
the last miss. If the fault returns soon, the wait is 60 s, and so on.
"""

from __future__ import annotations

from vyos_agent.core.ports.history import PortHistory, Sample


def test_wait_begins_at_30_s_and_doubles_with_each_relapse_up_to_8_minutes() -> None:
    history = PortHistory()
    now_ms = 0
    waits_s = []
    for _ in range(6):
        for missed in [True, True, True, False] * 10:
            history.record(Sample(missed, peer_loss=0), now_ms)
        assert history.is_unstable(now_ms)
        failed_ms = now_ms
        while history.is_unstable(now_ms):
            now_ms += 1_000
        waits_s.append((now_ms - failed_ms) / 1000)
    assert waits_s == [30, 60, 120, 240, 480, 480]
