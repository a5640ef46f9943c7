"""The order of an object's versions in the Kubernetes API."""

from __future__ import annotations


def is_older(version: str, known: str) -> bool:
    """Return whether a resourceVersion is certainly older than a known version of the same resource."""
    return version.isdecimal() and known.isdecimal() and int(version) < int(known)


def is_newer(version: str, known: str) -> bool:
    """Return whether a resourceVersion may be newer than a known version of the same resource.

    Versions are increasing integers, even when an object is deleted and created again (KEP-5504).
    """
    return not (version.isdecimal() and known.isdecimal()) or int(version) > int(known)
