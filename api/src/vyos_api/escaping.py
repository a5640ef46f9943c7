"""Make untrusted text safe for a log, a terminal and the header of a mail. Standard library only."""

from __future__ import annotations


def printable(text: str) -> str:
    r"""Return the text as one line, with escapes such as \n, \x1b and \u2028 in place of unprintable characters.

    These include every character that some reader treats as the end of a line, and those that control a terminal.
    Backslashes stay as they are, so a second call changes nothing.
    """
    if text.isprintable():  # the daemon passes the message of every problem, in the thread that sends the heartbeats
        return text
    return "".join(char if char.isprintable() else char.encode("unicode_escape").decode() for char in text)
