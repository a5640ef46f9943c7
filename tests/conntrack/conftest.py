"""The fixtures `r1` and `r2`, two connected members that are not yet configured, and `own_netns`."""

from collections.abc import Iterator

import pytest

from conntrack.members import Member, connected
from testbed import netns
from testbed.programs import packages


@pytest.fixture
def members() -> Iterator[tuple[Member, Member]]:
    packages.require(["conntrack", "nftables"])
    with connected() as both:
        yield both


@pytest.fixture
def r1(members: tuple[Member, Member]) -> Member:
    return members[0]


@pytest.fixture
def r2(members: tuple[Member, Member]) -> Member:
    return members[1]


@pytest.fixture
def own_netns() -> Iterator[None]:
    """Run the test in a new, empty network namespace."""
    with netns.private():
        yield
