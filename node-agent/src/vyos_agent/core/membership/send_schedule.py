"""When this node sends its next frame: at the keepalive interval, as a reply, or after a failed send."""

from __future__ import annotations

from vyos_agent.core.model import NEVER_MS

REPLY_GAP_MS = 10
"""The shortest time between two replies, however many are requested ([BELIEF-5], [SEND-3])."""
RETRY_MS = 10
"""The first delay before a failed send is retried ([SEND-8])."""
RETRY_MAX_MS = 200
"""The longest such delay. Two retries fit into the lifetime that is left when a renewal is due ([LEASE-4])."""


class SendSchedule:
    """When this node sent its last frame, and when the next frames are due."""

    def __init__(self, now: int) -> None:
        self.last_ms = now
        self.next_ms = now
        self.failing_since_ms = now
        self.reply_ms = NEVER_MS
        """When an extra frame is due, to reply to a peer or to relay a claim."""
        self._replied_ms = now - REPLY_GAP_MS

    def send_by(self, at_ms: int) -> None:
        """Schedule the next periodic frame no later than `at_ms`."""
        self.next_ms = min(self.next_ms, at_ms)

    def retry(self, now: int) -> None:
        """Schedule another frame after a failed send. The delay grows while sending fails."""
        self.send_by(now + min(max(RETRY_MS, now - self.failing_since_ms), RETRY_MAX_MS))

    def request_reply(self, at_ms: int) -> None:
        """Schedule an extra frame as soon as the rate limit allows."""
        self.reply_ms = max(at_ms, self._replied_ms + REPLY_GAP_MS)

    def take_reply(self, now: int) -> bool:
        """Whether an extra frame is due now. If so, it counts as sent."""
        if now < self.reply_ms:
            return False
        self.reply_ms = NEVER_MS
        self._replied_ms = now
        return True
