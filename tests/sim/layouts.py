"""Sites as the guides recommend them, and the lasting faults that a random search gives them.

The LANs share one cable: eth0 is the main LAN, and the others are its VLANs. eth1 is the uplink, and eth2 the second
heartbeat link. Member a is the first owner.
"""

from __future__ import annotations

import dataclasses
import random

from msgspec import structs

from sim.build import INTERNET, KEYRING, SHARED
from sim.faults.driver import Spec
from sim.faults.kinds import KINDS, Fault, Shape
from sim.machine.kernel import TRUNK
from vyos_api.agent.node_config import Address, Check, ConnectionSync, Group, LinkProbe, Route
from vyos_api.states import Fence, Quorum

PUBLIC = Address("203.0.113.2", 24, "eth1")
PROVIDER = "203.0.113.50"
UNIT = "named.service"
LINK_CHECK = Check("lan", LinkProbe("eth0"), 2_000, 1_000, fall=1, rise=1)
DEFAULT_MS = (5_000, 20_000)
MEDIUM_MS = (1_000, 5_000)
SHORT_MS = (500, 3_000)
"""The keepalive and dead intervals of docs/tuning.md."""
NOTICED_MS = 20_000
"""The time between two faults, within which the members notice the first (docs/health-checks.md)."""


@dataclasses.dataclass(frozen=True, slots=True)
class Layout:
    """The cabling and the settings of a site with one group."""

    members: tuple[str, ...] = ("a", "b")
    intervals_ms: tuple[int, int] = MEDIUM_MS
    lans: int = 1
    """On how many LANs the group has an address. All of them carry heartbeats."""
    has_second_link: bool = False
    is_gateway: bool = False
    has_unit: bool = False
    quorum: Quorum = Quorum.NONE
    fence: Fence = Fence.NONE
    fast_takeover_ms: int = 0

    @classmethod
    def drawn(cls, rng: random.Random) -> Layout:
        """Return a random site that the API accepts."""
        members = tuple("abcd"[: rng.choice((2, 2, 2, 3, 4))])
        quorum = rng.choice((Quorum.NONE, Quorum.NONE, Quorum.MAJORITY if len(members) == 3 else Quorum.WITNESS))
        votes = quorum is not Quorum.NONE
        lans = rng.choice((0, 1, 1, 1, 2, 4, 5, 8))
        return cls(
            members=members,
            intervals_ms=rng.choice((DEFAULT_MS, MEDIUM_MS, MEDIUM_MS if votes else SHORT_MS)),
            lans=lans,
            has_second_link=lans < len(TRUNK) and rng.random() < 0.4,
            is_gateway=lans > 0 and rng.random() < 0.7,
            has_unit=lans == 0 or rng.random() < 0.3,
            quorum=quorum,
            fence=rng.choice((Fence.LIFETIME, Fence.NFTABLES, Fence.LIFETIME if votes else Fence.NONE)),
        )

    @property
    def spec(self) -> Spec:
        """The specification of the site's cluster."""
        keepalive_ms, dead_ms = self.intervals_ms
        lans = TRUNK[: max(1, self.lans)]
        return Spec(
            groups=(self._group,),
            keepalive_ms=keepalive_ms,
            dead_ms=dead_ms,
            init_dead_ms=30_000,
            interfaces=(*lans, "eth2") if self.has_second_link else lans,
            keyring=KEYRING,
            quorum=self.quorum,
            asks_first=True,
            fence=self.fence,
            fast_takeover_ms=self.fast_takeover_ms,
        )

    @property
    def _group(self) -> Group:
        of_vlans = [Address(f"10.0.{number}.1", 24, TRUNK[number]) for number in range(1, self.lans)]
        addresses = (SHARED, *of_vlans) if self.lans else ()
        group = Group("g", self.members, False, 1_000, addresses, units=(UNIT,) if self.has_unit else ())
        if not addresses:
            return structs.replace(group, checks=(LINK_CHECK,))
        if not self.is_gateway:
            return group
        return structs.replace(
            group,
            addresses=(*addresses, PUBLIC),
            objects=(Route("0.0.0.0/0", PROVIDER),),
            checks=(INTERNET,),
            connection_sync=ConnectionSync(()),
        )


def draw_faults(rng: random.Random, spec: Spec, shape: Shape) -> tuple[Fault, ...]:
    """Return one fault of the owner or the first standby. Often, the other one is cordoned before or after it."""
    (group,) = spec.groups
    broken, other = rng.sample(shape.members[:2], 2)
    names = ["cable"] * 8 + ["power", "kill", "freeze", "sigterm"] + ["forwarding-off"] * (4 if group.is_gateway else 0)
    name = rng.choice(names)
    used = {*spec.interfaces, *(address.interface or "" for address in group.addresses)}
    shape = dataclasses.replace(shape, members=(broken,), interfaces=tuple(sorted(used)))
    wait_ms = rng.choice((NOTICED_MS, 3 * NOTICED_MS))  # the announcements of the first claim are repeated for 36 s
    fault = Fault(wait_ms, name, KINDS[name].draw(rng, shape))
    cordon = Fault(NOTICED_MS, "cordon", (other, "0"))
    return rng.choice(((fault,), (fault,), (cordon, fault), (fault, cordon)))
