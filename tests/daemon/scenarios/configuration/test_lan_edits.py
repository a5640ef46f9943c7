"""Edit every field of a VyosCluster's spec while it runs; one member learns of each edit late.

Each row of the tables is one edit of SPEC. Throughout, every address has exactly one owner. In the end the kernels, the
reports and the status of the resource agree with the new spec.
"""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import ipaddress
import itertools
import json
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec
import pytest

from daemon.support import hosts, values
from daemon.support.hosts import Host
from daemon.support.published import Published
from testbed.lan.routers import Lan, Router, lan
from testbed.lan.waiting import wait
from vyos_api.agent import node_config_render
from vyos_api.agent.node_config import Address, NodeConfig
from vyos_api.keys import heartbeat_key
from vyos_api.keys.key_set import HeartbeatKey, KeySet
from vyos_api.manifests import manifest_file
from vyos_api.models import v1alpha1

D_S = 1.5
G, H = "192.168.0.123/24/eth0", "192.168.0.124/24/eth0"
H_ADDRESS = "192.168.0.124"
FAR = "10.0.0.5/24/eth0"
"""An address in a subnet in which the nodes have no other address, so the kernel gets its prefix as written."""
SPEC: dict[str, Any] = {
    "interfaces": ["eth0"],
    "keepaliveInterval": "150ms",
    "deadInterval": f"{D_S:g}s",
    "monitorDeadInterval": "2s",
    "initDeadInterval": "3s",
    "preSharedSecret": {"value": "one"},
    "groups": [
        {"name": "g", "primary": "r1", "secondaries": ["r2"], "services": [G, FAR]},
        {"name": "h", "primary": "r2", "secondaries": ["r1", "r3"], "services": [H]},
    ],
}
SECRETS = {"cluster": {"heartbeat": "four"}}
NODES = {"r1": ("192.168.0.11",), "r2": ("192.168.0.12",), "r3": ("192.168.0.13",)}
LONG_S = 1.3 * D_S
"""Longer than the dead interval: a member that is not heard for so long is considered dead."""
SHORT_S = 0.5
POLL_S = 0.05
SPEC_INIT_S = 3.0
"""initDeadInterval: a member that hears no other member for so long claims its groups."""

Spec = dict[str, Any]


@dataclasses.dataclass(frozen=True)
class Edit:
    """One edit: what it changes, which member learns of it late, and how much later."""

    name: str
    change: Callable[[Spec], object]
    late: str = "r2"
    late_s: float = SHORT_S
    moves: bool = False
    """Whether r2 hands the address H over to r1, so that both briefly hold it."""

    def spec(self) -> Spec:
        changed = copy.deepcopy(SPEC)
        self.change(changed)
        return changed


def put(**fields: Any) -> Callable[[Spec], object]:
    return lambda spec: spec.update(fields)


def of_group(index: int, **fields: Any) -> Callable[[Spec], object]:
    return lambda spec: spec["groups"][index].update(fields)


def move_to_g(spec: Spec) -> None:
    spec["groups"][0]["services"].append(H)
    spec["groups"][1]["services"] = ["192.168.0.126/24/eth0"]


ENDPOINTS = [
    Edit("port", put(port=7000), late_s=LONG_S),
    Edit("port, the other member late", put(port=7001), late="r1", late_s=LONG_S),
    Edit("mcastGroup", put(mcastGroup="239.1.1.1"), late_s=LONG_S),
    Edit("mcastGroup, to IPv6", put(mcastGroup="ff05::694"), late="r1", late_s=LONG_S),
    Edit("interfaces, another", put(interfaces=["eth1"]), late_s=LONG_S),
    Edit("interfaces, one more in front", put(interfaces=["eth1", "eth0"]), late="r1", late_s=LONG_S),
    Edit(
        "unicastAddresses",
        put(unicastAddresses=[{"node": name, "interface": "eth0", "address": own[0]} for name, own in NODES.items()]),
        late_s=LONG_S,
    ),
    Edit("unicast, and another group", put(unicast=True, mcastGroup="239.1.1.2"), late_s=LONG_S),
    Edit("preSharedSecret", put(preSharedSecret={"value": "two"}), late_s=LONG_S),
    Edit(
        "preSharedSecret, in a Secret",
        put(preSharedSecret={"secretKeyRef": {"name": "cluster", "key": "heartbeat"}}),
        late="r1",
        late_s=LONG_S,
    ),
    Edit(
        "secret, port and interfaces at once",
        put(preSharedSecret={"value": "three"}, port=7002, interfaces=["eth1"]),
        late="r1",
        late_s=LONG_S,
    ),
]
MORE = "192.168.0.125/24/eth0"
INTERVALS = [
    Edit("keepaliveInterval", put(keepaliveInterval="100ms")),
    Edit("deadInterval", put(deadInterval="2s"), late="r1"),
    Edit("initDeadInterval", put(initDeadInterval="4s")),
    Edit("monitorDeadInterval", put(monitorDeadInterval="1s"), late="r1"),
    Edit("ttl", put(ttl=2)),
    Edit("announcements", put(announcements={"count": 2, "interval": "100ms", "refresh": "1s"}), late="r1"),
    Edit("onCordon", put(onCordon="Standby")),
    Edit("conflictPolicy and ignoredChains", put(conflictPolicy="Report", ignoredChains=["f2b-*"])),
    Edit("quorum", put(quorum="Majority", keepaliveInterval="500ms", deadInterval="4s", initDeadInterval="4s")),
]
RARE = {"interval": "1h", "timeout": "2s", "fall": 9, "rise": 9}
"""Intervals of checks that get no result during the test."""
CHECKS = [
    {"name": "a", "tcp": {"port": 9, "address": "127.0.0.2"}, "onFailure": "Release", **RARE},
    {
        "name": "b",
        "http": {"port": 9, "path": "/", "address": "127.0.0.2", "host": "www", "scheme": "HTTPS", "expect": 204},
        "when": "Owner",
        **RARE,
    },
    {"name": "c", "exec": {"command": "check-c"}, **RARE},
]
THIRD = {"name": "i", "primary": "r1", "secondaries": ["r2"], "services": [MORE]}
GROUPS = [
    Edit("autoFailback", of_group(0, autoFailback=True), late="r1"),
    Edit("failbackDelay", of_group(0, failbackDelay="1s", autoFailback=True)),
    Edit("monitors", of_group(0, monitors=["192.168.0.11", "192.168.0.12"]), late="r1"),
    Edit("checks", of_group(0, checks=CHECKS)),
    Edit("checks, the owner late", of_group(0, checks=CHECKS[1:]), late="r1"),
    Edit(
        "routes and rules",
        of_group(0, routes=[{"to": "10.9.0.0/16", "type": "blackhole"}], rules=[{"mark": 1, "table": 9}]),
    ),
    Edit("virtualMAC", of_group(0, virtualMAC={}), late="r1"),
    Edit("uplinks", of_group(0, uplinks=["ppp0"]), late="r1"),
    Edit("connectionSync", of_group(0, connectionSync={}), late="r1"),
    Edit("namespaceSelector and labelOwner", of_group(0, namespaceSelector={}, labelOwner=True)),
    Edit("maintenance of the owner", of_group(1, maintenance=["r2"]), moves=True),
    Edit("maintenance of the owner, which learns of it late", of_group(1, maintenance=["r2"]), late="r2", moves=True),
    Edit("maintenance of the owner, the next one late", of_group(1, maintenance=["r2"]), late="r1", moves=True),
    Edit("a group more", lambda spec: spec["groups"].append(THIRD)),
    Edit("a group more, the primary late", lambda spec: spec["groups"].append(THIRD), late="r1"),
    Edit("a group less", lambda spec: spec["groups"].pop(), late="r1"),
    Edit("a group less, its owner late", lambda spec: spec["groups"].pop(), late="r2"),
    Edit("name of a group", of_group(0, name="renamed")),
    Edit("name of a group, its owner late", of_group(0, name="renamed"), late="r1"),
    Edit("group of an address, the previous owner late", move_to_g, late="r2", moves=True),
    Edit("group of an address, the next owner late", move_to_g, late="r1", moves=True),
]
MEMBERS = [
    Edit("placement and paused", put(placement="Spread", paused=True)),  # the operator calculates another order
    Edit("members, another order", of_group(0, primary="r2", secondaries=["r1"])),
    Edit("a member more", of_group(0, secondaries=["r2", "r3"]), late="r3"),
    Edit("a member more, the owner late", of_group(0, secondaries=["r2", "r3"]), late="r1"),
    Edit("another standby", of_group(0, secondaries=["r3"]), late="r3"),
    Edit("another primary, which learns of it late", of_group(0, primary="r3", secondaries=["r1"]), late="r3"),
    Edit("without the owner", of_group(1, primary="r1", secondaries=["r3"]), late="r2", moves=True),
    Edit("without the owner, the new one late", of_group(1, primary="r1", secondaries=["r3"]), late="r1", moves=True),
    Edit("a node less", of_group(1, secondaries=["r1"]), late="r2"),
    Edit("a node less, which learns of it late", of_group(1, secondaries=["r1"]), late="r3"),
]
SERVICES = [
    Edit("services, one more", of_group(0, services=[G, FAR, MORE])),
    Edit("services, one more, the owner late", of_group(0, services=[G, FAR, MORE]), late="r1"),
    Edit("services, another", of_group(0, services=[MORE]), late="r1"),
    Edit("services, another order", of_group(0, services=[FAR, G])),
    Edit("services, an IPv6 address more", of_group(0, services=[G, FAR, "fd00:5::5/64/eth0"]), late="r1"),
    Edit("prefix", of_group(0, services=[G, "10.0.0.5/25/eth0"])),
    Edit("prefix, the owner late", of_group(0, services=[G, "10.0.0.5/26/eth0"]), late="r1"),
    Edit("broadcast", of_group(0, services=[G, f"{FAR}/10.0.0.250"])),
    Edit("broadcast, the owner late", of_group(0, services=[G, f"{FAR}/10.0.0.251"]), late="r1"),
    Edit("interface of an address", of_group(0, services=[G, "10.0.0.5/24/eth1"])),
    Edit("interface of an address, the owner late", of_group(0, services=[G, "10.0.0.5/24/eth1"]), late="r1"),
]
HOST = [
    Edit("fence", put(fence="Nftables")),
    Edit("fence, the owner late", put(fence="Nftables"), late="r1"),
    Edit("a host service more", of_group(0, services=[G, "web"])),
    Edit("a host service more, the owner late", of_group(0, services=[G, "web"]), late="r1"),
    Edit("another host service", of_group(0, services=[G, "mail"]), late="r1"),
]


def manifest(spec: Spec, **metadata: Any) -> dict[str, Any]:
    named = {"name": "edge", **metadata}
    return {"apiVersion": "cluster.vyos.io/v1alpha1", "kind": "VyosCluster", "metadata": named, "spec": spec}


def text_of(spec: Spec, **metadata: Any) -> str:
    """Return the manifest, with the Secret that it refers to."""
    documents = [manifest(spec, **metadata)]
    if reference := spec["preSharedSecret"].get("secretKeyRef"):
        name = reference["name"]
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": SECRETS[name]}
        documents.append(secret)
    return "\n---\n".join(map(json.dumps, documents))


class Members:
    """Three nodes and the configuration that each received last."""

    def __init__(self, network: Lan, machines: Mapping[str, Host]) -> None:
        self.lan = network
        self.machines = machines
        self.generation = 0
        self.published = Published()

    def config(self, spec: Spec, node: str) -> NodeConfig:
        """Return the node's configuration as the operator renders it. That of a removed member has no group with it."""
        cluster = manifest_file.read(text_of(spec, generation=self.generation)).cluster
        config = node_config_render.render(cluster, node, NODES, departing=self.lan.routers)
        return msgspec.structs.replace(config, uid=values.UID)

    def configure(self, name: str, spec: Spec) -> None:
        secret = manifest_file.read(text_of(spec)).secret
        key = heartbeat_key.heartbeat_key(secret, "edge")
        config = self.config(spec, name)
        self.lan[name].configure(values.entry(config, KeySet(values.UID, (HeartbeatKey(1, "send", key),))))

    def edit(self, spec: Spec, row: Edit) -> None:
        self.generation += 1
        for name in self.lan.routers:
            if name != row.late:
                self.configure(name, spec)
        end = time.monotonic() + row.late_s
        while time.monotonic() < end:
            self.publish(spec)
            assert row.moves or not self.published.split(self.config(spec, "r1")), row.name
            time.sleep(POLL_S)
        self.configure(row.late, spec)

    def revert(self) -> None:
        """Return to SPEC, with each group on its primary."""
        self.edit(SPEC, Edit("back", put(), late_s=0))
        self.settle(SPEC, "back")
        if self.lan["r2"].owner("h") != "r2":
            self.lan["r2"].ask("force", to="Active", group="h")
            wait(lambda: self.lan.watcher.holders(H_ADDRESS) == {"r2"}, "r2 to own h again")
            self.settle(SPEC, "back")

    def publish(self, spec: Spec) -> None:
        """Update the status from the members' current reports."""
        answers = {name: router.ask("report") for name, router in self.lan.routers.items()}
        cluster = manifest(spec, uid=values.UID, generation=self.generation, resourceVersion="1")
        self.published.update(cluster, {name: reply["report"] for name, reply in answers.items() if reply})

    def problems(self, spec: Spec) -> list[str]:
        """Return the differences between the spec and the kernels, reports and status."""
        config = self.config(spec, "r1")
        self.publish(spec)
        self.published.prune(config)
        status = self.published.status()
        problems = self._status_problems(config)
        for node in status["nodes"]:
            if node.get("configGeneration") != self.generation or node["deviations"]:
                problems.append(f"status.nodes: {node}")
        recorded = {group["name"]: group for group in status["groups"]}
        for group in config.groups:
            entry = recorded.get(group.name)
            if entry is None:
                problems.append(f"status.groups has no {group.name}")
                continue
            owner = entry["owner"]
            seen = {self.lan[name].owner(group.name) for name in group.members}
            if seen != {owner}:
                problems.append(f"{group.name}: the status names {owner}, the reports {seen}")
            if sorted(entry["addresses"]) != sorted(a.text for a in group.addresses):
                problems.append(f"{group.name}: the status has {entry['addresses']}")
            if sorted(entry["services"]) != sorted(group.units):
                problems.append(f"{group.name}: the status has {entry['services']}")
            for name, router in self.lan.routers.items():
                wanted = set(map(form, group.addresses)) if name == owner else set()
                if (held := in_kernel(router, group.addresses)) != wanted:
                    problems.append(f"{group.name}: the kernel of {name} holds {held}, not {wanted}")
            for unit in ("web.service", "mail.service"):
                running = {name for name, machine in self.machines.items() if machine.active(unit) == "active"}
                wanted_at = {owner} if unit in group.units else set()
                if group.name == "g" and running != wanted_at:
                    problems.append(f"{unit} runs on {running}, not on {wanted_at}")
        for name in config.members if self.machines else ():
            fenced = self.lan[name].has_fence()
            if fenced is not (config.fence == "Nftables"):
                problems.append(f"{name} {'has a' if fenced else 'has no'} fence")
        return problems

    def _status_problems(self, config: NodeConfig) -> list[str]:
        expected = {"Accepted": "True", "Programmed": "True", "Available": "True", "Degraded": "False"}
        shown = self.published.conditions(config)
        problems = [
            f"{kind} is {shown[kind]}" for kind, wanted in expected.items() if not shown[kind].startswith(wanted)
        ]
        return problems + ([shown["Verified"]] if shown["Verified"].startswith("False") else [])

    def settle(self, spec: Spec, name: str, timeout_s: float = 30.0) -> None:
        """Wait until kernels, reports and status agree with the spec."""
        end = time.monotonic() + timeout_s
        while problems := self.problems(spec):
            assert time.monotonic() < end, f"{name}: {problems}"
            time.sleep(POLL_S)


def form(address: Address) -> tuple[str, int, str, str]:
    """Return an address as the kernel shows it: with a host prefix if the node has an address in the same subnet."""
    interface = str(address.interface)
    covered = ipaddress.ip_address(address.ip) in ipaddress.ip_network(f"192.168.{interface[-1]}.0/24")
    network = ipaddress.ip_interface(f"{address.ip}/{32 if covered else address.prefix}").network
    default = str(network.broadcast_address) if network.version == 4 and network.num_addresses > 2 else ""
    return (address.ip, network.prefixlen, str(address.device), address.broadcast or default)


def in_kernel(router: Router, addresses: tuple[Address, ...]) -> set[tuple[str, int, str, str]]:
    """Return which of the addresses the router holds, in any form."""
    wanted_addresses = {address.ip for address in addresses}
    return {
        (entry["local"], entry["prefixlen"], link["ifname"], entry.get("broadcast", ""))
        for link in json.loads(router.ip("-j", "address"))
        for entry in link["addr_info"]
        if entry["local"] in wanted_addresses
    }


def addresses(spec: Spec) -> set[str]:
    return {s.split("/")[0] for group in spec["groups"] for s in group["services"] if "/" in s}


@contextlib.contextmanager
def started(network: Lan, machines: Mapping[str, Host]) -> Iterator[Members]:
    """Start members that run SPEC."""
    members = Members(network, machines)
    members.generation = 1
    for router in network.routers.values():
        router.exec("sysctl", "-qw", "net.ipv4.ip_forward=1")  # connectionSync reports an owner without it
        router.start()
    for name in network.routers:
        members.configure(name, SPEC)
    members.settle(SPEC, "the beginning")
    yield members


@pytest.fixture
def members(tmp_path: Path) -> Iterator[Members]:
    with lan(tmp_path, *NODES, links=2) as network, started(network, {}) as running:
        yield running


@pytest.fixture
def members_on_hosts(tmp_path: Path) -> Iterator[Members]:
    """Start members on nodes with a systemd, which runs host services, and with nft for the fence."""
    if reason := hosts.why_impossible():
        pytest.skip(reason)
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(lan(tmp_path, *NODES, links=2))
        machines = {}
        for name, router in network.routers.items():
            (router.directory / "host").mkdir()
            machines[name] = stack.enter_context(hosts.host(router.directory / "host", router.place))
            router.environment["DBUS_SYSTEM_BUS_ADDRESS"] = machines[name].address
            for unit in ("web", "mail"):
                machines[name].service(unit, "ExecStart=/bin/sleep 1000")
        yield stack.enter_context(started(network, machines))


def apply(members: Members, rows: list[Edit]) -> None:
    """Make each edit in turn. Each one starts from SPEC, so it also reverts the edit before it."""
    spec = SPEC
    for previous, row in itertools.pairwise([None, *rows]):
        if previous is not None and (previous.moves or row.moves or row.spec() == spec):
            members.revert()
            spec = SPEC
        before, spec = spec, row.spec()
        since = time.monotonic()
        members.edit(spec, row)
        members.settle(spec, row.name)
        watcher = members.lan.watcher
        for address in addresses(before) | addresses(spec):
            assert watcher.most(address, since) == 1 or (row.moves and address == H_ADDRESS), row.name
        if row.moves:
            wait(lambda: members.lan.watcher.holders(H_ADDRESS) == {"r1"}, row.name)
        for address in addresses(before) & addresses(spec):
            assert watcher.without_holder_s(address, since) == 0, row.name
        gone = addresses(before) - addresses(spec)
        wait(lambda: not any(map(watcher.holders, gone)), row.name)  # noqa: B023 (called within this iteration)


def test_every_field_has_an_edit() -> None:
    specs = [row.spec() for row in (*ENDPOINTS, *INTERVALS, *GROUPS, *MEMBERS, *SERVICES, *HOST)]
    groups = [pair for spec in specs for pair in zip(spec["groups"], SPEC["groups"], strict=False)]
    for model, pairs in ((v1alpha1.Spec, [(spec, SPEC) for spec in specs]), (v1alpha1.Group, groups)):
        edited = {key for new, old in pairs for key in new if new[key] != old.get(key)}
        # That field needs a pair of members, so test_fast_takeover.py edits it.
        assert edited == {field.alias for field in model.model_fields.values()} - {"fastTakeover"}


@pytest.mark.netns
def test_edits_of_endpoints_and_secrets(members: Members) -> None:
    """Members stay in contact as long as one still has the old endpoints. Then the old endpoints are closed."""
    apply(members, ENDPOINTS)
    for router in members.lan.routers.values():
        router.await_old_endpoints_closed()


@pytest.mark.netns
def test_edits_of_intervals_move_no_group(members: Members) -> None:
    """Changes of cluster-wide settings move no group."""
    apply(members, INTERVALS)


@pytest.mark.netns
def test_edits_of_groups_do_not_interrupt_others(members: Members) -> None:
    """A new group gets one owner, a removed one has none, and the others are not interrupted."""
    apply(members, GROUPS)


@pytest.mark.e2e_long
@pytest.mark.netns
def test_edits_of_members_keep_the_owner(members: Members) -> None:
    """An owner keeps its group unless the new configuration removes it from the group."""
    apply(members, MEMBERS)


@pytest.mark.netns
def test_edits_of_services_keep_other_addresses(members: Members) -> None:
    """An address that stays in the spec is held without a gap, whatever else is edited."""
    apply(members, SERVICES)


@pytest.mark.e2e_long
@pytest.mark.netns
@pytest.mark.host_programs
def test_edits_of_fence_and_host_services(members_on_hosts: Members) -> None:
    """Host services run only on the owner, and every member has the fence."""
    apply(members_on_hosts, HOST)


@pytest.mark.netns
def test_restart_of_a_member_during_an_edit(members: Members) -> None:
    """A member that restarts during a change remembers the old endpoints, and the change continues."""
    spec = {**copy.deepcopy(SPEC), "port": 7000}
    since = time.monotonic()
    members.generation += 1
    members.configure("r1", spec)
    files = (members.lan["r1"].directory / "state").glob
    wait(lambda: all("7000" in f.read_text() for f in [*files("*.endpoints"), *files("*.config")]), "its state")
    # The guardian survives, and removes the addresses. Otherwise, the restart would have to beat the dead interval.
    members.lan["r1"].kill_daemon()
    members.lan["r1"].start()
    time.sleep(SPEC_INIT_S)
    members.configure("r2", spec)
    members.configure("r3", spec)
    members.settle(spec, "the end of the change")
    for address in addresses(spec):
        assert members.lan.watcher.most(address, since) == 1


@pytest.mark.e2e_long
@pytest.mark.netns
def test_file_edited_while_the_daemon_was_stopped(tmp_path: Path) -> None:
    """If the file was edited while the daemon was stopped, the daemon still uses the old endpoints, too."""
    with lan(tmp_path, "r1", "r2") as network:
        for name, router in network.routers.items():
            (tmp_path / f"{name}.yaml").write_text(text_of(SPEC))
            router.start("--config", str(tmp_path / f"{name}.yaml"))
        for address in ("192.168.0.123", "192.168.0.124"):
            wait(lambda: len(network.watcher.holders(address)) == 1, "an owner")  # noqa: B023 (called within this iteration)
        network.all_hear_all()
        network["r2"].end()
        since = time.monotonic()
        (tmp_path / "r2.yaml").write_text(text_of({**SPEC, "preSharedSecret": {"value": "two"}, "port": 7000}))
        network["r2"].start("--config", str(tmp_path / "r2.yaml"))
        network.all_hear_all()
        time.sleep(SPEC_INIT_S)
        assert network.watcher.most("192.168.0.123", since) == network.watcher.most("192.168.0.124", since) == 1
        assert network.watcher.without_holder_s("192.168.0.123", since) == 0
