"""Keeps each piece of advice in one condition, so that the others only state their facts. Pure.

One mistake affects several conditions, which are built from the same sentences. Agents send theirs as plain text, so
this module relies on the form that all messages have, `[LABEL: ]FACT[: DETAILS AND ADVICE].`:

    spec.groups[0].primary: there is no agent pod on node1: check the nodeSelector.
    node1 is down (node2 received no heartbeats from it): check the node and its agent pod.

A sentence that begins with "If this lasts" is advice as a whole. Text is only removed if another condition has it.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator

_IF_THIS_LASTS = "If this lasts"
_COMMAND = re.compile(r"`[^`]*`")
_SENTENCE = re.compile(r"\S.*?(?:\.(?= )|$)", re.DOTALL)
_LABELS = re.compile(r"(?:(?:\w+ |connection sync on )?[^\s:]+(?:(?:, | and )[^\s:]+)*(?: more)?: )*")
"""Fields or groups before the fact, such as `spec.interfaces[0]: ` or `Group lan and wan: `."""


def once(messages: Iterable[str]) -> Iterator[str]:
    """Yield each message without the advice that an earlier one has."""
    given: set[str] = set()
    for message in messages:
        sentences = _sentences(message)
        kept = (_fact(sentence) if _advice(sentence) in given else sentence for sentence in sentences)
        yield " ".join(dict.fromkeys(filter(None, kept)))
        given.update(map(_advice, sentences))


def restored(message: str, others: Iterable[str]) -> str:
    """Return a message with the advice that `once` has left to the other messages."""
    with_advice = dict.fromkeys(sentence for other in others for sentence in _sentences(other) if _advice(sentence))
    sentences = []
    for sentence in _sentences(message):
        sentences += [complete for complete in with_advice if _fact(complete) == sentence] or [sentence]
    return " ".join(sentences)


def _fact(sentence: str) -> str:
    """Return a sentence without its advice; "" if it has nothing else."""
    advice = _advice(sentence)
    if not advice:
        return sentence
    if advice == sentence:
        return ""
    return sentence.removesuffix(f": {advice}") + "."


def _advice(sentence: str) -> str:
    if sentence.startswith(_IF_THIS_LASTS):
        return sentence
    masked = _masked(sentence)
    labels = _LABELS.match(masked)
    colon = masked.find(": ", labels.end() if labels else 0)
    return sentence[colon + len(": ") :] if colon >= 0 else ""


def _sentences(message: str) -> list[str]:
    return [message[match.start() : match.end()] for match in _SENTENCE.finditer(_masked(message))]


def _masked(text: str) -> str:
    """Return a text of the same length, with underscores in place of commands and of errors in parentheses.

    Their colons and periods do not belong to the sentence around them.
    """
    characters = list(_COMMAND.sub(lambda command: "_" * len(command[0]), text))
    openings = []
    for position, character in enumerate(characters):
        if character == "(":
            openings.append(position)
        elif character == ")" and openings:
            start = openings.pop()
            characters[start : position + 1] = "_" * (position + 1 - start)
    return "".join(characters)
