"""Examine each gateway of this member, and report the results to the core.

A gateway is a group that forwards its clients' traffic. For each, a `LocalGateway` inspects this node, compares it with
the peers, and tests the owner. This component creates them, passes changes on to them, and collects their results.
"""

from __future__ import annotations

from vyos_agent.core.events import GatewaysChecked
from vyos_agent.daemon.components.component import Change, Component, LocalMember, Notice
from vyos_agent.daemon.gateway.local_gateway import LocalGateway
from vyos_agent.daemon.gateway.profile_reader import ProfileReader
from vyos_api.status.problems import Problem


class GatewayComponent(Component):
    """The gateways of one cluster."""

    def __init__(self, member: LocalMember, profile_reader: ProfileReader) -> None:
        self._member = member
        self._profile_reader = profile_reader
        self._local_gateways: dict[str, LocalGateway] = {}
        self._reported = GatewaysChecked({})
        self._problems: list[Problem] = []

    def configure(self) -> tuple[()]:
        config = self._member.desired.config
        gateways = {group.name: group for group in self._member.desired.core.my_groups if group.is_gateway}
        for name in self._local_gateways.keys() - gateways.keys():
            self._local_gateways.pop(name).close()
        for name, group in gateways.items():
            if name in self._local_gateways:
                self._local_gateways[name].configure(config, group)
            else:
                self._local_gateways[name] = LocalGateway(
                    self._profile_reader, config, group, served=self._member.served, on_change=self._publish
                )
        return ()

    def observe(self, notice: Notice) -> None:
        if notice is Change.INTERFACES:
            for local_gateway in self._local_gateways.values():
                local_gateway.inspect_soon()
        elif notice is Change.SETTINGS:
            for local_gateway in self._local_gateways.values():
                local_gateway.setting_changed()
        elif notice is Change.NODE_ADDRESSES:
            for gateway in self._member.desired.core.groups:
                if gateway.uplinks and gateway.name in self._local_gateways:
                    self._local_gateways[gateway.name].inspect_soon()
                    self._member.problems_changed()  # the report lists the uplink addresses
        elif notice in (Change.REPORT, Change.PROFILES) and (self._local_gateways or self._reported.gateways):
            report = self._member.node.report()
            for group in report.groups:
                if group.name in self._local_gateways:
                    self._local_gateways[group.name].update(group, report.checks.get(group.name, {}))
            self._publish()

    def problems(self) -> list[Problem]:
        return self._problems

    def replying_next_hops(self) -> set[bytes]:
        """Return the packed next hops that reply to this member."""
        return {next_hop for gateway in self._local_gateways.values() for next_hop in gateway.replying_next_hops()}

    def large_sets(self) -> tuple[str, ...]:
        """Return the sets of the ruleset whose elements are not compared."""
        return tuple(sorted({name for gateway in self._local_gateways.values() for name in gateway.large_sets}))

    async def close(self, *, keep: bool) -> None:
        for local_gateway in self._local_gateways.values():
            local_gateway.close()

    def _publish(self) -> None:
        before = self._problems
        self._problems = [
            problem for local_gateway in self._local_gateways.values() for problem in local_gateway.problems()
        ]
        if self._problems != before:
            self._member.problems_changed()
        results = {name: local_gateway.health() for name, local_gateway in self._local_gateways.items()}
        examined = GatewaysChecked({name: result for name, result in results.items() if result})
        if examined != self._reported:
            self._reported = examined
            self._member.turn(examined)
