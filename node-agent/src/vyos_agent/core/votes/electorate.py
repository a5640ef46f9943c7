"""The members that vote, and how many votes are a quorum."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping

from vyos_agent.core.model import Config, MemberId, wire_id
from vyos_api.lease_timing import has_witness, votes_needed
from vyos_api.states import Quorum


@dataclasses.dataclass(frozen=True, slots=True)
class Electorate:
    """The voters of one configuration. Any two quorums have a voter in common ([QUORUM-1])."""

    members: frozenset[MemberId]
    witness: bool
    """Whether the Kubernetes API has a vote, which makes the number of votes odd."""

    @property
    def needed(self) -> int:
        """The number of votes of a quorum."""
        return votes_needed(len(self.members), witness=self.witness)

    def until_ms(self, votes_ms: Mapping[MemberId, int], witness_ms: int) -> int:
        """Return when the quorum ends, given the expiry times of the votes; 0 if there is no quorum.

        For example, three votes expire at 900, 700 and 400, and two are needed. The quorum ends at 700.
        """
        ends = [votes_ms.get(member, 0) for member in self.members]
        if self.witness:
            ends.append(witness_ms)
        if len(ends) < self.needed:
            return 0
        ends.sort(reverse=True)
        return ends[self.needed - 1]


def electorate(config: Config) -> Electorate | None:
    """Return the voters of a configuration; None if an owner needs no votes."""
    if config.quorum is Quorum.NONE:
        return None
    members = frozenset(MemberId(wire_id(name)) for name in config.members)
    return Electorate(members, witness=has_witness(config.quorum, len(members)))
