"""Which default routes a node expects, if the host services of another cluster may raise the uplink."""

from __future__ import annotations

from collections.abc import Mapping

import pytest

from vyos_agent.daemon.gateway.expected_routes import ExpectedRoutes
from vyos_api.states import State


@pytest.mark.parametrize(("has_units", "expected"), [(True, {}), (False, {4: "eth1"})])
def test_route_that_goes_with_the_host_services_of_any_cluster_is_not_expected(
    has_units: bool, expected: dict[int, str]
) -> None:
    saved: list[Mapping[int, str]] = [{}]
    routes = ExpectedRoutes(lambda: False, saved.append)
    routes.record_state("lan", "cluster", State.STANDBY, has_units=False)
    routes.record_state("wan", "cluster", State.OWNER, has_units=has_units)
    routes.record_route(4, "eth1")
    assert (routes.interfaces, saved[-1]) == ({4: "eth1"}, expected)

    routes.record_state("wan", "cluster", State.GIVING, has_units=has_units)
    routes.record_no_route(4, is_unplugged=False)
    assert (routes.interfaces, saved[-1]) == (expected, expected)
