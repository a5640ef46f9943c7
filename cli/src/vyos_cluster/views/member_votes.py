"""The votes of members, as `show status`, `explain` and `watch` show them."""

from __future__ import annotations

from collections.abc import Mapping

from vyos_api.agent.control_protocol import Votes
from vyos_api.escaping import printable
from vyos_api.states import WitnessState


def lines(votes: Mapping[str, Votes]) -> list[str]:
    """Return a line of text about the votes of each member."""
    texts = []
    for name, count in votes.items():
        text = f"Votes of {name}: {count.present} ({count.needed} needed)"
        if count.witness and count.witness != WitnessState.UNUSED:
            text += f", witness {printable(count.witness)}"
        texts.append(text)
    return texts
