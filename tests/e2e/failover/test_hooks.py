"""The node's systemd runs the hooks of an agent in a container. tests/daemon tests their arguments and timing."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator

import pytest

from testbed.product import AGENTS_NAMESPACE, Product, group, manifest

pytestmark = pytest.mark.e2e

SHARED = "192.168.0.123"
PAIR = ("node1", "node2")
FOLDER = "/etc/vyos-cluster/hooks"
"""The chart's agents.paths.hooks."""
EVENTS = ("before-acquire", "acquire", "release")
LOG = "/run/vyos-e2e-hooks"
END = "--- the hook has ended"
HOOK = f"""#!/bin/sh
test "$1" = before-acquire && sleep 0.5
held=$(ip -oneline address show to {SHARED} | wc -l)
{{ echo "ARGV=$*"; echo "HELD=$held"; env; echo "{END}"; }} >> {LOG}
echo "output of the hook $1"
"""


@dataclasses.dataclass(frozen=True)
class HookRun:
    """One run of a hook."""

    argv: str
    held: int
    """The number of interfaces that had the address when the hook ended."""
    environment: dict[str, str]

    @property
    def variables(self) -> dict[str, str]:
        """The environment variables that the daemon sets, without those of systemd."""
        return {name: value for name, value in self.environment.items() if name.startswith("VYOS_CLUSTER_")}


@pytest.fixture(scope="module")
def hooks(release: Product) -> Iterator[None]:
    """Install executable hooks that belong to root on both routers, as an administrator does.

    The agents look for a new before-acquire every 5 s (docs/host-services.md), and log when they find it.
    """
    release.install_if_missing()
    exec_ = release.testbed.exec
    for node in PAIR:
        for event in EVENTS:
            script = f"umask 022; mkdir -p {FOLDER}; cat > {FOLDER}/{event}; chmod 755 {FOLDER}/{event}"
            exec_(node, "sh", "-c", script, stdin=HOOK)
    for node in PAIR:
        release.testbed.wait(lambda node=node: "before-acquire" in log(release, node), 30, f"the hook on {node}")  # type: ignore[misc]
    yield
    release.testbed.mend()
    for node in PAIR:
        exec_(node, "rm", "-f", LOG, *(f"{FOLDER}/{event}" for event in EVENTS))


def log(product: Product, node: str) -> str:
    """Return the log of a node's heartbeat daemon."""
    return product.testbed.kubectl("logs", f"-n{AGENTS_NAMESPACE}", product.agent(node), "-c=heartbeat", "--tail=-1")


def calls(product: Product, node: str, cluster: str) -> list[HookRun]:
    """Return the hooks that ran on a node for a cluster, in the order in which they ended."""
    text = product.testbed.exec(node, "sh", "-c", f"cat {LOG} 2> /dev/null || true")
    runs = []
    for entry in text.split(f"{END}\n")[:-1]:  # without the entry that is being written
        argv, held, *rest = entry.removeprefix("ARGV=").splitlines()
        pairs = [line.partition("=") for line in rest]
        runs.append(HookRun(argv, int(held.removeprefix("HELD=")), {name: value for name, _, value in pairs}))
    return [called for called in runs if cluster in called.argv.split()]


def hooks_in_journal(product: Product, node: str) -> set[str]:
    """Return the hooks whose output is in a node's journal."""
    journal = product.testbed.exec(node, "journalctl", "--no-pager", "--unit=vyos-cluster-hook-*")
    return {event for event in EVENTS if f"output of the hook {event}" in journal}


@pytest.mark.usefixtures("hooks")
def test_systemd_on_the_node_runs_hooks_in_order(product: Product) -> None:
    testbed, reason = product.testbed, "HandoverRequested"
    cluster = manifest("hooked", group("g", PAIR, f"{SHARED}/24/eth0"))
    with product.cluster(cluster) as name:
        product.wait_owner(name, "g", "node1")
        assert not calls(product, "node2", name)
        product.ask("node2", {"op": "force", "to": "Active", "group": "g"})
        testbed.wait_holder(SHARED, 15, other_than="node1")
        testbed.wait(lambda: len(calls(product, "node2", name)) == 2, 15, "both hooks to have run on node2")
        before, after = calls(product, "node2", name)
        assert (before.argv, after.argv) == (f"before-acquire {name} g", f"acquire {name} g")
        assert before.held == 0, "the address must not be added before the hook has ended"
        product.wait_owner(name, "g", "node2")
        variables = {
            "VYOS_CLUSTER_CLUSTER": name,
            "VYOS_CLUSTER_GROUP": "g",
            "VYOS_CLUSTER_NODE": "node2",
            "VYOS_CLUSTER_EPOCH": str(product.status(name)["groups"][0]["epoch"]),
            "VYOS_CLUSTER_REASON": reason,
            "VYOS_CLUSTER_PEER": "node1",
            "VYOS_CLUSTER_ADDRESSES": f"{SHARED}/24/eth0",
        }
        assert before.variables == {"VYOS_CLUSTER_EVENT": "before-acquire", **variables}
        assert after.variables == {"VYOS_CLUSTER_EVENT": "acquire", "VYOS_CLUSTER_AGAIN": "0", **variables}
        assert product.status(name)["groups"][0]["reason"] == reason
        assert "/usr/sbin" in after.environment["PATH"]
        testbed.wait(
            lambda: hooks_in_journal(product, "node2") >= {"before-acquire", "acquire"},
            30,
            "the hooks' output in the journal",
        )
        testbed.wait(lambda: calls(product, "node1", name)[-1].argv == f"release {name} g", 15, "node1's release")
