"""The advice of `lint` on a VyosCluster that is valid but could fail or surprise its users.

Each text says what may happen and what to write instead. `vyos_api` rejects what is invalid.
"""

from __future__ import annotations

import dataclasses
import enum
import ipaddress
import re
from collections.abc import Iterator

from vyos_api import host_units, lease_timing, limits
from vyos_api.agent.node_config import MAIN_TABLE, is_link_local, subnets
from vyos_api.agent.node_config_render import connection_sync
from vyos_api.keys import invisible_characters, secret_strength
from vyos_api.manifests import idle_fields
from vyos_api.models import services
from vyos_api.models.v1alpha1 import Group, Spec
from vyos_api.schema import durations

LOST_FRAMES = 2
"""A member must not appear dead after this number of lost frames in a row."""
GAP_FACTOR = 2
"""Minimum ratio of the dead interval to the longest measured gap between heartbeats. Linux-HA advised 1.5 to 2."""
TRANSIT_ADDRESSES = 8
"""A subnet of at most this size has room for routers only."""
POINT_TO_POINT_ADDRESSES = 4
"""A subnet of at most this size has room only for the shared address and its next hop."""
STABLE_MS = 4_000
"""For how long addresses must stay unchanged before other daemons use them. ntpd waits for 3 s."""
SHORT_DELAY_MS = 1_000
"""A shorter delay has almost no effect, so the number was probably meant as seconds."""
SHORT_PROBE_MS = 100
"""The same for heartbeats and timeouts, for which some hundred milliseconds are usual."""

_EXAMPLES = {4: "239.251.252.253", 6: "ff05::4:2"}
"""Valid multicast groups by IP version."""
DEAD_UNDER_MS = durations.parse_ms(limits.INTERVAL_UNDER)


class AdviceRule(enum.StrEnum):
    """Names of the rules. docs/cli.md explains them."""

    ADDRESS_COLLISION = "address-collision"
    FEW_KEEPALIVES = "few-keepalives"
    FREQUENT_RENEWALS = "frequent-renewals"
    INVISIBLE_CHARACTER = "invisible-character"
    KUBERNETES_ONLY = "kubernetes-only"
    LINK_LOCAL_MONITOR = "link-local-monitor"
    MACVLAN_NAME = "macvlan-name"
    MEASURED_GAP = "measured-gap"
    MCAST_FAMILY = "mcast-family"
    MISSING_UNIT = "missing-unit"
    MISSING_SECRET = "missing-secret"  # noqa: S105 - a rule's name
    NEEDED_UNIT = "needed-unit"
    NEXT_HOP = "next-hop"
    NOT_A_MEMBER = "not-a-member"
    NULL_FIELD = "null-field"
    NO_EFFECT = "no-effect"
    NO_FORWARDING_CHECK = "no-forwarding-check"
    ONE_INTERFACE = "one-interface"
    ONE_MEMBER = "one-member"
    OPEN_SECRET = "open-secret"  # noqa: S105 - a rule's name
    OWNER_ONLY = "owner-only"
    PROMISE = "promise"
    SAME_NAME = "same-name"
    SECRET_NAMESPACE = "secret-namespace"  # noqa: S105 - a rule's name
    SINGLE_MONITOR = "single-monitor"
    SPLIT_GATEWAY = "split-gateway"
    STRAY_COMMA = "stray-comma"
    SYNC_NETWORKS = "sync-networks"
    UPLINK_CLIENT = "uplink-client"
    WEAK_SECRET = "weak-secret"  # noqa: S105 - a rule's name


@dataclasses.dataclass(frozen=True, slots=True)
class Advice:
    """Advice on one field."""

    field: str
    rule: AdviceRule
    text: str


def of_spec(spec: Spec, cluster: str, gap_ms: int | None = None) -> Iterator[Advice]:
    """Yield advice on the cluster of this name. `gap_ms` is the longest measured gap between heartbeats."""
    if len(spec.interfaces) == 1:
        text = (
            f"{spec.interfaces[0]} alone carries heartbeats: while it is cut, each side owns the groups; name a second"
        )
        rest = " (unicast helps only where the node addresses are on another)" if spec.unicast else ""
        yield Advice("spec.interfaces", AdviceRule.ONE_INTERFACE, f"{text} interface{rest}")
    if spec.fast_takeover and len({name.partition(".")[0] for name in spec.interfaces}) == 1:
        text = "these look like VLANs of one device, with which fastTakeover does not arm; add another cable"
        yield Advice("spec.interfaces", AdviceRule.ONE_INTERFACE, text)
    yield from _family(spec)
    if spec.pre_shared_secret.value is not None:
        text = "users who can read this resource see the secret; put it into a Secret and name that in secretKeyRef"
        yield Advice("spec.preSharedSecret.value", AdviceRule.OPEN_SECRET, text)
        yield from of_secret("spec.preSharedSecret.value", spec.pre_shared_secret.value.get_secret_value().encode())
    yield from _dead_interval(spec, gap_ms)
    yield from _renewals(spec)
    yield from _missing_units(spec)
    yield from (Advice(field, AdviceRule.NO_EFFECT, text) for field, text in idle_fields.anywhere(spec))
    for i, group in enumerate(spec.groups):
        yield from _group(f"spec.groups[{i}]", group, cluster)
        yield from _owner_only(f"spec.groups[{i}]", group)
        yield from _uplinks(f"spec.groups[{i}]", group)
        for j, monitor in enumerate(group.monitors):
            if ipaddress.ip_address(monitor) in ipaddress.ip_network("fe80::/10"):
                what = f"{monitor} is link-local, so it is pinged on {spec.interfaces[0]}, the first of spec.interfaces"
                text = f"{what}; if it is on another link, use a global address"
                yield Advice(f"spec.groups[{i}].monitors[{j}]", AdviceRule.LINK_LOCAL_MONITOR, text)
    yield from _next_hops(spec)
    yield from _sync_networks(spec)
    yield from _split_gateways(spec)


def of_secret(field: str, secret: bytes) -> Iterator[Advice]:
    """Yield advice on the pre-shared secret that this field holds or names."""
    if weakness := secret_strength.warning(secret):
        yield Advice(field, AdviceRule.WEAK_SECRET, weakness)
    if lookalike := invisible_characters.warning(secret):
        yield Advice(field, AdviceRule.INVISIBLE_CHARACTER, lookalike)


def stray_commas(field: str, value: object) -> Iterator[Advice]:
    """Yield advice on names with a comma or a semicolon in a valid spec, as it was written, or in a part of it.

    Linux allows both in the name of an interface, so `- eth0,` and `- eth0,eth1` pass the validation.
    """
    if isinstance(value, dict):
        for key, child in value.items():
            if key not in ("preSharedSecret", "path"):  # these are not names
                yield from stray_commas(f"{field}.{key}", child)
    elif isinstance(value, list):
        for i, child in enumerate(value):
            yield from stray_commas(f"{field}[{i}]", child)
    elif isinstance(value, str) and ("," in value or ";" in value):
        mark = "comma" if "," in value else "semicolon"
        text = f"the {mark} in {value!r} is part of a name; remove it, and write each item of a list on its own line"
        yield Advice(field, AdviceRule.STRAY_COMMA, text)


def without_kubernetes(spec: Spec) -> Iterator[Advice]:
    """Yield advice on a cluster that the daemon reads from a file."""
    if spec.unicast:
        text = (
            "needs the Nodes' addresses, so the daemon rejects this file without --peer; use unicastAddresses instead"
        )
        yield Advice("spec.unicast", AdviceRule.KUBERNETES_ONLY, text)
    if spec.quorum == "Witness":
        text = "Witness needs the Kubernetes API, so the daemon rejects this file; use Majority or None"
        yield Advice("spec.quorum", AdviceRule.KUBERNETES_ONLY, text)
    yield from (Advice(field, AdviceRule.KUBERNETES_ONLY, text) for field, text in idle_fields.without_kubernetes(spec))


def on_host(spec: Spec, host_name: str) -> Iterator[Advice]:
    """Yield advice if the systemd unit of this host would not find its node among the members.

    That is no error: a drop-in may give another --node, and a member is removed by reloading a file without its name.
    """
    node = host_name.partition(".")[0].lower()
    if node not in spec.members:
        text = (
            f"this machine, {node}, is not a member ({', '.join(spec.members)}), so the daemon does not start unless "
            "its --node names one; use the machines' names in primary and secondaries"
        )
        yield Advice("spec.groups", AdviceRule.NOT_A_MEMBER, text)


def shared_monitors(spec: Spec) -> Iterator[Advice]:
    """Yield the monitors that are shared addresses of any group. The operator rejects them, but a daemon does not."""
    groups = {ipaddress.ip_address(address.ip): group.name for group in spec.groups for address in group.addresses}
    for i, group in enumerate(spec.groups):
        for j, monitor in enumerate(group.monitors):
            if name := groups.get(ipaddress.ip_address(monitor)):
                text = f"{monitor} is a shared address of group {name}; monitor an address of another machine"
                yield Advice(f"spec.groups[{i}].monitors[{j}]", AdviceRule.OWNER_ONLY, text)


def _missing_units(spec: Spec) -> Iterator[Advice]:
    """Advise on numbers that look like seconds, as keepalived has them, but are milliseconds."""
    fields: list[tuple[str, durations.Duration | None, int]] = [
        ("keepaliveInterval", spec.keepalive_interval, SHORT_PROBE_MS),
        ("deadInterval", spec.dead_interval, SHORT_PROBE_MS),
        ("monitorDeadInterval", spec.monitor_dead_interval, SHORT_PROBE_MS),
        ("initDeadInterval", spec.init_dead_interval, SHORT_DELAY_MS),
    ]
    for i, group in enumerate(spec.groups):
        # Its default is the dead interval, and users set it to wait longer: 1800 means half an hour.
        fields.append((f"groups[{i}].failbackDelay", group.failback_delay, max(SHORT_DELAY_MS, spec.dead_interval.ms)))
        for j, check in enumerate(group.checks):
            fields.append((f"groups[{i}].checks[{j}].interval", check.interval, SHORT_DELAY_MS))
            fields.append((f"groups[{i}].checks[{j}].timeout", check.timeout, SHORT_PROBE_MS))
    for field, duration, short_ms in fields:
        if duration is not None and isinstance(duration.given, int) and 0 < duration.ms < short_ms:
            text = f"{duration} means {duration} milliseconds; write {duration}s for seconds, or {duration}ms"
            yield Advice(f"spec.{field}", AdviceRule.MISSING_UNIT, text)


def _family(spec: Spec) -> Iterator[Advice]:
    """Advise against an IPv4 multicast group if heartbeat interfaces have only IPv6 shared addresses, or vice versa."""
    mcast_group = ipaddress.ip_address(spec.mcast_group)
    lacking = f"IPv{mcast_group.version}"
    other = 6 if mcast_group.version == 4 else 4
    versions: dict[str | None, set[int]] = {}
    for address in (address for group in spec.groups for address in group.addresses):
        versions.setdefault(address.interface, set()).add(ipaddress.ip_address(address.ip).version)
    only_other_version = all(versions.get(name) == {other} for name in spec.interfaces)
    if spec.unicast or spec.unicast_addresses or not only_other_version:
        return
    names = ", ".join(spec.interfaces)
    text = (
        f"{mcast_group} is {lacking}, and all addresses on {names} are IPv{other}: an interface without its own "
        f"{lacking} address carries no heartbeats, so no group gets an owner; name an IPv{other} group (such as "
        f"{_EXAMPLES[other]}), or make sure that {names} has an {lacking} address on each member"
    )
    yield Advice("spec.mcastGroup", AdviceRule.MCAST_FAMILY, text)


def _dead_interval(spec: Spec, gap_ms: int | None) -> Iterator[Advice]:
    at = "spec.deadInterval"
    subject = f"deadInterval ({spec.dead_interval})"
    keepalive_ms = spec.keepalive_interval.ms
    dead_ms = spec.dead_interval.ms

    tolerated_losses = lease_timing.lost_frames(dead_ms=dead_ms, keepalive_ms=keepalive_ms)
    if spec.effective_fence == "Lifetime" and tolerated_losses < 1:
        what = "tolerates no lost frame: if one is lost before the owner's agent dies, two"
        least_ms = lease_timing.min_tolerant_dead_ms(keepalive_ms)
        if tolerated_losses < 0:
            what = "is too short: after a kill or freeze of the owner's agent, two"
            least_ms = lease_timing.min_dead_ms(keepalive_ms)
        text = f"{what} routers may hold an address for a moment; {_longer(least_ms)}, or set fence: Nftables"
        yield Advice(at, AdviceRule.PROMISE, f"{subject} {text}")

    least_ms = (LOST_FRAMES + 1) * keepalive_ms
    if dead_ms < least_ms:
        what = f"is less than {LOST_FRAMES + 1} times keepaliveInterval ({spec.keepalive_interval})"
        text = f"{what}: {LOST_FRAMES} lost frames in a row make a healthy member appear dead; {_longer(least_ms)}"
        yield Advice(at, AdviceRule.FEW_KEEPALIVES, f"{subject} {text}")

    if gap_ms is not None and dead_ms < GAP_FACTOR * gap_ms:
        what = (
            f"is not longer than the longest gap measured ({gap_ms}ms): healthy members would have been declared dead"
            if dead_ms <= gap_ms
            else f"is less than {GAP_FACTOR} times the longest gap measured ({gap_ms}ms)"
        )
        yield Advice(at, AdviceRule.MEASURED_GAP, f"{subject} {what}; {_longer(GAP_FACTOR * gap_ms)}")


def _renewals(spec: Spec) -> Iterator[Advice]:
    every_ms = lease_timing.renewal_interval_ms(dead_ms=spec.dead_interval.ms, keepalive_ms=spec.keepalive_interval.ms)
    if lease_timing.is_quiet(spec.effective_fence, spec.quorum) or every_ms >= STABLE_MS:
        return
    field = "spec.fence"
    cause = "fence: Lifetime"
    hint = "set fence to None or Nftables"
    if spec.quorum != "None":
        field = "spec.quorum"
        cause = "a quorum"
        hint = "use the default intervals"
    text = (
        f"with {cause}, the owner renews its addresses at least every {every_ms}ms: daemons that wait for a pause in "
        f"address changes, such as ntpd and radvd, may never use them; if the routers run such daemons, {hint}"
    )
    yield Advice(field, AdviceRule.FREQUENT_RENEWALS, text)


def _longer(least_ms: int) -> str:
    if least_ms < DEAD_UNDER_MS:
        return f"write {least_ms} (milliseconds) or more"
    return f"as it must be less than {DEAD_UNDER_MS}, send more often (keepaliveInterval) or improve the network"


def _group(at: str, group: Group, cluster: str) -> Iterator[Advice]:
    for macvlan in sorted(group.macvlans(cluster)):
        parent = macvlan.interface
        if not macvlan.name.startswith(parent):
            text = f"the macvlan's name loses the beginning of {parent}, so firewall rules for {parent}* miss it"
            hint = f'write "{macvlan.name}" into one set with {parent} in each rule'
            yield Advice(f"{at}.virtualMAC", AdviceRule.MACVLAN_NAME, f"{text}; {hint}")

    has_default_route = any(route.rendered().to.endswith("/0") for route in group.routes)
    forwards = group.connection_sync or group.uplinks or has_default_route
    if forwards and not any(check.forwarding for check in group.checks):
        hint = (
            "add a check such as {name: internet, forwarding: {addresses: [ADDRESS]}}, with a host beyond the gateway"
        )
        yield Advice(
            at, AdviceRule.NO_FORWARDING_CHECK, f"an owner that drops the clients' traffic keeps the group; {hint}"
        )

    if len(group.monitors) == 1:
        text = f"{group.monitors[0]} is the only test of the uplinks; add a second monitor, ideally on another path"
        yield Advice(f"{at}.monitors", AdviceRule.SINGLE_MONITOR, text)

    for j, text in enumerate(group.services):
        unit = services.parse(text)
        if isinstance(unit, services.Unit) and host_units.is_needed(unit.name):
            text = f"a node needs {unit.name}, so the agents neither start nor stop it; {host_units.HINT}"
            yield Advice(f"{at}.services[{j}]", AdviceRule.NEEDED_UNIT, text)

    left = [m for m in group.members if m not in group.maintenance]
    if len(left) < 2:
        who = f"only {left[0]}" if left else "no member"
        text = f"leaves {who} to own group {group.name}; end the maintenance of another member when you can"
        yield Advice(f"{at}.maintenance", AdviceRule.ONE_MEMBER, text)


def _uplinks(at: str, group: Group) -> Iterator[Advice]:
    """Advise on an uplink that would get no address, or a different address after a move."""
    if group.uplinks and not group.units:
        text = "no host service gets an address from the provider; add the unit of a DHCP or PPP client to services"
        yield Advice(f"{at}.uplinks", AdviceRule.UPLINK_CLIENT, text)

    on_ethernet = [name for name in group.uplinks or () if not name.startswith("ppp")]
    macvlans = {macvlan.name for macvlan in group.macvlans(cluster="")}
    knows_all_macvlans = all(address.interface for address in group.addresses)
    for j, service in enumerate(group.services if group.virtual_mac else ()):
        # The instance of a unit such as dhclient@eth1v7v4 is the interface on which the client runs.
        _, _, instance = service.removesuffix(".service").partition("@")
        looks_like_macvlan = re.search(r"v\d+v4$", instance)
        is_unknown = looks_like_macvlan and knows_all_macvlans and instance not in macvlans
        if instance in on_ethernet or is_unknown:
            text = f"{instance} is not a macvlan of the group; list the real interface in uplinks, and its macvlan here"
            yield Advice(f"{at}.services[{j}]", AdviceRule.UPLINK_CLIENT, text)

    for j, route in enumerate(written.rendered() for written in group.routes):
        if group.uplinks and (route.to, route.table, route.metric) == ("0.0.0.0/0", MAIN_TABLE, 0):
            text = "this hides the default route of the uplink's client; set a metric such as 500"
            yield Advice(f"{at}.routes[{j}]", AdviceRule.UPLINK_CLIENT, text)

    for j, name in enumerate(group.uplinks or ()):
        if group.connection_sync and not group.virtual_mac and name in on_ethernet:
            text = f"most DHCP servers give each router another address on {name}, which ends the connections"
            yield Advice(f"{at}.uplinks[{j}]", AdviceRule.UPLINK_CLIENT, f"{text}; set virtualMAC")


def _owner_only(at: str, group: Group) -> Iterator[Advice]:
    """Advise against monitors and checks that pass only on the owner, because no standby could outrank the owner."""
    networks = [ipaddress.ip_network(f"{a.ip}/{a.prefix}", strict=False) for a in group.addresses]
    point_to_point = [network for network in networks if network.num_addresses <= POINT_TO_POINT_ADDRESSES]
    for j, text in enumerate(group.monitors):
        if any(ipaddress.ip_address(text) in network for network in point_to_point):
            why = f"the subnet of {text} has no room for the members' own addresses, so only the owner can test it"
            yield Advice(f"{at}.monitors[{j}]", AdviceRule.OWNER_ONLY, f"{why}; use a check of the kind forwarding")
    shared = {ipaddress.ip_address(address.ip) for address in group.addresses}
    for j, check in enumerate(group.checks):
        if check.unit is not None and check.when == "Always" and host_units.full_name(check.unit.name) in group.units:
            why = f"{check.unit.name} runs only on the owner, so this check fails on every standby"
            yield Advice(f"{at}.checks[{j}]", AdviceRule.OWNER_ONLY, f"{why}; remove it: agents monitor host services")
        connection = check.tcp or check.http
        if connection is not None and check.when == "Always" and ipaddress.ip_address(connection.address) in shared:
            why = f"only the owner has {connection.address}, so standbys test the owner, and all fail without one"
            yield Advice(f"{at}.checks[{j}]", AdviceRule.OWNER_ONLY, f"{why}; remove address, or set when: Owner")


def _next_hops(spec: Spec) -> Iterator[Advice]:
    """Advise on next hops that are not probed, or in no network of the manifest. The members' own are not known."""
    addresses = [address for group in spec.groups for address in group.addresses]
    direct = (route.to for group in spec.groups for route in group.routes if route.interface and not route.via)
    networks = [ipaddress.ip_network(text) for text in (*subnets(addresses), *direct)]
    for i, group in enumerate(spec.groups):
        next_hops = {(route.via, route.interface) for route in group.routes if route.via}
        probed = limits.probed_next_hops(len(group.addresses), len(group.routes))
        if len(next_hops) > probed:
            text = f"the members probe only {probed} of these {len(next_hops)} next hops, default routes first"
            yield Advice(f"spec.groups[{i}].routes", AdviceRule.NEXT_HOP, f"{text}; list the important ones first")

        for j, route in enumerate(written.rendered() for written in group.routes):
            if route.via is None or route.on_link or is_link_local(route.via):
                continue
            next_hop = ipaddress.ip_address(route.via)
            on_interface = subnets(a for a in addresses if a.interface == route.interface)
            if route.interface and all(ipaddress.ip_network(text).version != next_hop.version for text in on_interface):
                continue  # the manifest does not show this interface's subnet
            if not any(next_hop in network for network in networks):
                hint = "set onLink" if route.interface else "name its interface"
                text = f"{next_hop} is in no subnet of a shared address; correct it, or {hint} if the members reach it"
                yield Advice(f"spec.groups[{i}].routes[{j}].via", AdviceRule.NEXT_HOP, text)


def _sync_networks(spec: Spec) -> Iterator[Advice]:
    """Advise on networks whose connections without NAT are synced for no group, or for the wrong group."""
    taken: dict[str, str] = {}  # the first group that has each network
    for i, group in enumerate(spec.groups):
        if (sync := connection_sync(group)) is None:
            continue
        at = f"spec.groups[{i}].connectionSync"

        covered = _fully_synced_versions(spec, group)
        networks = [ipaddress.ip_network(text) for text in sync.networks]
        versions = {network.version for network in networks}
        if any(is_link_local(a.ip) for a in group.addresses) and 6 not in versions | covered:
            text = "no IPv6 connection is copied, because a link-local address shows no network; list all in networks"
            yield Advice(at, AdviceRule.SYNC_NETWORKS, text)

        # By default, the networks are the subnets of the shared addresses, which may be mere transit networks.
        too_few = TRANSIT_ADDRESSES if sync.networks == subnets(group.addresses) else 1
        for version in sorted(versions - covered):
            of_version = [network for network in networks if network.version == version]
            if all(network.num_addresses <= too_few for network in of_version):
                text = (
                    f"the networks ({', '.join(map(str, of_version))}) have no room for clients, so other connections "
                    "are copied only with NAT to a shared address; list the clients in networks"
                )
                yield Advice(at, AdviceRule.SYNC_NETWORKS, text)

        if shared := next((network for network in sync.networks if network in taken), None):
            text = (
                f"connections of {shared} belong to group {taken[shared]}, unless they use NAT to an address of "
                "this group; give each group the networks of its own clients"
            )
            yield Advice(at, AdviceRule.SYNC_NETWORKS, text)
        taken = dict.fromkeys(sync.networks, group.name) | taken


def _fully_synced_versions(spec: Spec, group: Group) -> set[int]:
    """Return the IP versions whose /0 is synced by this group, or by one that normally has the same owner."""
    networks: list[str] = []
    for other in spec.groups:
        if other.members == group.members and (sync := connection_sync(other)):
            networks += sync.networks
    return {6 if ":" in network else 4 for network in networks if network.endswith("/0")}


def _split_gateways(spec: Spec) -> Iterator[Advice]:
    """Advise against a group with connection sync whose traffic may enter or leave by an address of another group."""
    for i, group in enumerate(spec.groups):
        if group.connection_sync is None:
            continue
        sides = {address.interface or subnets([address]) for address in group.addresses}
        one_sided = len(sides) == 1 and not group.uplinks
        for j, other in enumerate(spec.groups):
            beyond = _on_other_networks(other, group)
            if other is group or not beyond or set(group.members).isdisjoint(other.members):
                continue
            if other.connection_sync is None and (one_sided or other.routes or other.uplinks):
                why = f"group {other.name} has no connectionSync, so no connection with NAT to {beyond[0]} survives"
            elif other.connection_sync is not None and j < i:  # only the later group of a pair gets the advice
                why = (
                    f"while group {other.name} has another owner, requests and replies between their networks pass "
                    "different routers, and a stateful firewall drops them"
                )
            else:
                continue
            hint = "put the addresses of all networks that exchange traffic into one group"
            yield Advice(f"spec.groups[{i}].connectionSync", AdviceRule.SPLIT_GATEWAY, f"{why}; {hint}")
            break


def _on_other_networks(other: Group, group: Group) -> list[str]:
    """Return the addresses of `other` outside the interfaces and subnets of `group`, for the IP versions of both."""
    interfaces = {a.interface for a in group.addresses} - {None}
    networks = set(subnets(group.addresses))
    versions = {ipaddress.ip_address(address.ip).version for address in group.addresses}
    routable = (address for address in other.addresses if ipaddress.ip_address(address.ip).version in versions)
    return [a.ip for a in routable if a.interface not in interfaces and networks.isdisjoint(subnets([a]))]
