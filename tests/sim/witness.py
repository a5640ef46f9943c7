"""The Kubernetes API as a witness: one Lease, and the kube-sync of each machine, with their faults.

An answer may be late or lost in either direction. The API server may be away, or hang. A kube-sync may restart, and may
then read an old version of the Lease.
"""

from __future__ import annotations

import collections
import dataclasses
import random
import typing

from vyos_agent.core.effects import AskWitness
from vyos_api.states import WitnessAnswer

if typing.TYPE_CHECKING:
    from sim.machine.host import Host
    from sim.world import World

VERSIONS_MAX = 8
"""How many old versions an API server may still return."""
COUNTED = (
    "asked",
    "granted",
    "refused",
    "conflict",
    "answer lost",
    "outage",
    "renewed late",
    "taken from a silent holder",
    "released",
)
"""The events that are counted, as `witness ...`."""


@dataclasses.dataclass(frozen=True, slots=True)
class Lease:
    """One version of the Lease."""

    version: int = 0
    holder: str | None = None
    duration_ms: int = 10_000
    """Of a Lease that does not exist yet: how long it must have been absent."""


class Witness:
    """The API server with the cluster's Lease."""

    def __init__(self, world: World, seed: int | str) -> None:
        self._world = world
        self.rng = random.Random(f"witness {seed}")
        self.versions: collections.deque[Lease] = collections.deque([Lease()], maxlen=VERSIONS_MAX)
        self.delay_ms = (1, 40)
        self.away = False
        """Whether the API server does not run."""
        self.hangs_ms = 0
        """How much longer than usual a request takes."""
        self.deaf: set[str] = set()
        """Machines whose requests do not arrive."""
        self.dumb: set[str] = set()
        """Machines that get no replies and no news."""
        self.trouble_ms = 0
        """When a fault of the API last ended."""
        self.writes: list[tuple[int, str]] = []
        """When which machine wrote the Lease."""

    @property
    def lease(self) -> Lease:
        """The present version."""
        return self.versions[-1]

    def reaches(self, name: str) -> bool:
        """Whether a machine can ask now, and get an answer in time."""
        return not (self.away or self.hangs_ms or name in self.deaf | self.dumb)

    def serves(self, host: Host) -> bool:
        """Whether a machine can ask now, and knows the newest version of the Lease or will know it in a moment."""
        return self.reaches(host.name) and host.kube_sync.runs

    def would_grant(self, host: Host) -> bool:
        """Whether a machine is sure to get the vote: it has watched the Lease for long enough, and nobody competes."""
        world = self._world
        since_ms = world.now - max(Lease().duration_ms, host.config.dead_ms + 1_000)
        others_ms = next((at_ms for at_ms, name in reversed(self.writes) if name != host.name), 0)
        watched = host.kube_sync.is_current and max(self.trouble_ms, others_ms) < since_ms
        cut = world.network.cut or world.network.cut_on
        return watched and self.reaches(host.name) and not cut and host.config.generation == self._generation

    @property
    def _generation(self) -> int:
        return max(h.config.generation for h in self._world.hosts.values())

    def count(self, what: str) -> None:
        assert what in COUNTED, what
        self._world.history.facts[f"witness {what}"] += 1

    def travel_ms(self) -> int:
        """Return the time of one way."""
        return self.rng.randint(*self.delay_ms)

    def write(self, host: Host, based_on: Lease, question: AskWitness) -> Lease | None:
        """Make a machine the holder if the Lease is still `based_on`.

        None: it is not, or the machine does not have the newest configuration.
        """
        if self.lease.version != based_on.version or question.generation < self._generation:
            return None
        self._store(host, Lease(based_on.version + 1, host.name, question.grant_ms))
        return self.lease

    def release(self, host: Host) -> None:
        """Store a version without a holder, which any machine may take at once."""
        self._store(host, Lease(self.lease.version + 1, None, 0))

    def _store(self, host: Host, lease: Lease) -> None:
        self.versions.append(lease)
        self.writes.append((self._world.now, host.name))
        for other in self._world.hosts.values():
            self._world.at(self._world.now + self.travel_ms(), other.kube_sync.watch)


class KubeSync:
    """The kube-sync of one machine, as far as it carries questions. It outlives the daemon."""

    def __init__(self, host: Host) -> None:
        self._host = host
        self._life = 0
        self._lease = Lease()
        self.seen_ms = host.now
        """When this process first saw that version, by the machine's clock."""
        self.runs = True

    @property
    def is_current(self) -> bool:
        """Whether it runs, and has the newest version of the Lease."""
        return self.runs and self._lease == self._host.world.witness.lease

    def restart(self, *, after_ms: int, old: bool) -> None:
        """Restart the process. With `old` it reads a version of the Lease that is not the newest one."""
        self._life += 1
        self.runs = False
        life, world = self._life, self._host.world

        def start() -> None:
            if life == self._life:
                self.runs = True
                self._see(world.witness.versions[0 if old else -1], again=True)

        world.at(world.now + after_ms, start)  # also if the machine is powered off or rolled back meanwhile

    def watch(self) -> None:
        """Get the newest version, unless the news does not arrive."""
        witness = self._host.world.witness
        if self.runs and not witness.away and self._host.name not in witness.dumb:
            self._see(witness.lease)

    def _see(self, lease: Lease, *, again: bool = False) -> None:
        if again or lease.version > self._lease.version:
            self._lease, self.seen_ms = lease, self._host.now

    def _release(self) -> None:
        """Write a Lease without a holder, if it is this machine's."""
        host, witness, based_on = self._host, self._host.world.witness, self._lease

        def arrive() -> None:
            if not witness.away and witness.lease.version == based_on.version:
                witness.count("released")
                witness.release(host)

        if self.runs and based_on.holder == host.name and host.name not in witness.deaf:
            host.world.at(host.world.now + witness.travel_ms() + witness.hangs_ms, arrive)

    def ask(self, question: AskWitness) -> None:
        """Carry a question to the API server."""
        host, witness = self._host, self._host.world.witness
        witness.count("asked")
        if not question.grant_ms:
            self._release()
            return
        life, agent, lease = self._life, host.agent, self._lease

        def answer(what: WitnessAnswer) -> None:
            if life == self._life and agent is not None:
                host.at_local(host.now, lambda: agent.call(agent.daemon.witness.answer, question.request, what))

        if not self.runs:
            return
        silent = host.now - self.seen_ms >= lease.duration_ms
        if lease.holder != host.name and not silent:
            witness.count("refused")
            answer(WitnessAnswer.REFUSED)
            return
        if host.name in witness.deaf:
            witness.count("answer lost")
            return

        def arrive() -> None:
            if witness.away:
                witness.count("outage")
                return
            if lease.holder == host.name and silent:
                witness.count("renewed late")
            elif lease.holder is not None and lease.holder != host.name:
                witness.count("taken from a silent holder")
            written = witness.write(host, lease, question)
            witness.count("conflict" if written is None else "granted")
            if host.name in witness.dumb:
                witness.count("answer lost")
                return
            result = WitnessAnswer.REFUSED if written is None else WitnessAnswer.GRANTED
            host.world.at(host.world.now + witness.travel_ms(), lambda: reply(result))

        def reply(result: WitnessAnswer) -> None:
            if host.clock.paused:
                return
            self.watch()
            answer(result)

        host.world.at(host.world.now + witness.travel_ms() + witness.hangs_ms, arrive)
