"""What the tests of upgrades share: the commit of the previous release, and the API path of the agents' pods."""

from __future__ import annotations

from testbed.product import AGENTS_NAMESPACE

PREVIOUS = "5a808165"
"""The commit of 0.11.1, and the tag of its images."""
PODS = f"/api/v1/namespaces/{AGENTS_NAMESPACE}/pods"
