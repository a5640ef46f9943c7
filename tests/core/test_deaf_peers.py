"""A peer whose frames arrive, but say that it receives none from this node."""

from __future__ import annotations

import pytest

from core.lab import D, K, Lab, as_standby, config
from vyos_agent.daemon.telemetry import core_problems
from vyos_api.states import LinkProblem, State


def dangers(lab: Lab) -> list[tuple[str, str, str]]:
    problems = core_problems.find(lab.node.config, lab.node.report(), lambda _: True, None)
    return [(problem.state, problem.group, problem.cause) for problem in problems if problem.endangers_failover]


@pytest.mark.parametrize("heartbeats", ["eth0", "eth9"])
@pytest.mark.rule("LIFE-12")
def test_standby_that_the_owner_does_not_hear_reports_it_until_it_is_heard(heartbeats: str) -> None:
    lab = Lab(config(interfaces=(heartbeats,)))
    lab.heard_on = heartbeats
    lab, owner = as_standby(lab=lab)
    owner.deaf = True
    lab.run(D - 2 * K)
    assert (LinkProblem.ONE_WAY, "g", "b") not in dangers(lab)

    revision = lab.node.revision
    lab.run(4 * K)
    assert (LinkProblem.ONE_WAY, "g", "b") in dangers(lab)
    assert lab.node.revision > revision
    assert lab.state() is State.STANDBY

    owner.deaf = False
    lab.run(3 * K)
    assert (LinkProblem.ONE_WAY, "g", "b") not in dangers(lab)


@pytest.mark.parametrize("leaves", [True, False])
@pytest.mark.rule("LIFE-12")
def test_deaf_peer_that_leaves_or_dies_is_no_longer_reported_as_deaf(leaves: bool) -> None:
    lab, owner = as_standby()
    owner.deaf = True
    lab.run(2 * D)
    owner.stop_sending()
    owner.send_frame(leaving=leaves)
    lab.run(1 if leaves else D)
    assert (LinkProblem.ONE_WAY, "g", "b") not in dangers(lab)
