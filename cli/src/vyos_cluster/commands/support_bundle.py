"""`vyos-cluster support-bundle`: one archive with everything that a bug report needs, and no secret."""

from __future__ import annotations

import concurrent.futures
import contextlib
import dataclasses
import functools
import io
import json
import subprocess
import tarfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Annotated, Any

import typer

from vyos_agent import control_client
from vyos_api import __version__, names
from vyos_cluster.connect import agent_pod
from vyos_cluster.connect.kubectl import RESOURCE, Kubectl, KubectlError
from vyos_cluster.connect.options import notice_if_slow, selects_target
from vyos_cluster.output.diagnostics import CommandError
from vyos_cluster.output.exits import exit_on_error

LIMIT_S = 15.0
"""The timeout of each request. A request to a node that is off takes this long."""
WORKERS = 8
LOG_LINES = 5_000
OPERATIONS = ("report", "status", "history", "metrics")
"""The requests to each daemon (docs/control-socket.md)."""
PART_OF = "--selector=app.kubernetes.io/part-of=vyos-cluster"
HIDDEN = frozenset({"managedFields", "kubectl.kubernetes.io/last-applied-configuration", names.SEALED_KEYS_KEY})
"""The keys that are removed from Kubernetes objects, at any depth."""

Part = tuple[str, Callable[[], str]]
"""The name of a file in the archive, and a function that returns its content."""


@selects_target
def command(
    *,
    where: Path | Kubectl,
    file: Annotated[
        Path | None, typer.Option("--file", metavar="FILE", help="The default is vyos-cluster-TIME.tar.gz.")
    ] = None,
) -> None:
    """Write versions, resources, Events, logs, and the state of each member's daemon and network into one archive.

    It contains names and addresses, but no secret or key. What cannot be read is listed in errors.txt. With --socket,
    it has only the state of this daemon, and this router's ruleset.

    Exit codes: 0 if the archive was written, even if parts are missing; 1 if not; 2 for wrong usage.
    """
    file = file or Path(f"vyos-cluster-{time.strftime('%Y%m%dT%H%M%SZ', time.gmtime())}.tar.gz")
    with exit_on_error("support-bundle"):
        if isinstance(where, Kubectl):
            parts = list(_of_kubernetes(dataclasses.replace(where, limit_s=LIMIT_S)))
        else:
            parts = [(f"{op}.json", functools.partial(_of_socket, where, op)) for op in OPERATIONS]
            parts.append(("ruleset.txt", _local_ruleset))

    errors = []
    file.touch(0o600, exist_ok=False)  # the logs and the ruleset are not for every user of this machine
    with tarfile.open(file, "w:gz") as archive, concurrent.futures.ThreadPoolExecutor(WORKERS) as threads:
        _add(archive, "version.txt", f"vyos-cluster {__version__}\n")
        pending = {threads.submit(read): name for name, read in parts}
        for number, future in enumerate(concurrent.futures.as_completed(pending), 1):
            name = pending[future]
            try:
                _add(archive, name, future.result())
                progress = name
            except (CommandError, control_client.ControlError) as error:
                progress = f"{name} is missing: {error}"
                errors.append(progress)
            typer.echo(f"[{number}/{len(parts)}] {progress[:120]}", err=True)
        _add(archive, "errors.txt", "".join(f"{error}\n" for error in sorted(errors)))
    typer.echo(f"{file}: {len(parts) - len(errors)} of {len(parts)} parts")


def _of_socket(socket: Path, op: str) -> str:
    with notice_if_slow(socket):
        return json.dumps(control_client.request(socket, op), indent=1)


def _of_kubernetes(kubectl: Kubectl) -> Iterator[Part]:
    """Yield the parts of the archive that are read through kubectl. Raises KubectlError if pods cannot be listed."""
    pods = kubectl.get("pods", "--all-namespaces", PART_OF)
    agents = f"--namespace={kubectl.namespace}"
    members: set[str] = set()
    with contextlib.suppress(KubectlError):  # the same error is reported for vyosclusters.json
        groups = (group for cluster in kubectl.get(RESOURCE)["items"] for group in cluster["spec"]["groups"])
        members = {member for group in groups for member in (group["primary"], *group.get("secondaries", ()))}

    lists = {
        "vyosclusters": (RESOURCE,),
        "nodes": ("nodes",),
        "workloads": ("deployments,daemonsets", "--all-namespaces", PART_OF),
        "configurations": ("configmaps,leases", agents, f"--selector={names.LABEL_CLUSTER}"),
        "events": ("events", "--namespace=default", f"--field-selector=involvedObject.kind={names.KIND}"),
        "events-of-agents": ("events", agents),
    }
    yield "kubernetes.txt", functools.partial(kubectl.run, "version")
    yield "pods.json", functools.partial(_without_secrets, pods)
    for name, words in lists.items():
        yield f"{name}.json", functools.partial(_listed, kubectl, words)

    for pod in pods["items"]:
        # Skip the agents of nodes that are in no cluster, unless no member is known.
        is_agent = pod["metadata"]["namespace"] == kubectl.namespace
        if not is_agent or not members or pod["spec"].get("nodeName") in members:
            yield from _logs(kubectl, pod)

    for node in sorted(members):
        yield from ((f"nodes/{node}/{op}.json", functools.partial(_ask, kubectl, node, op)) for op in OPERATIONS)
        yield f"nodes/{node}/network.json", functools.partial(_network, kubectl, node)
        yield f"nodes/{node}/ruleset.txt", functools.partial(_ruleset, kubectl, node)


def _logs(kubectl: Kubectl, pod: dict[str, Any]) -> Iterator[Part]:
    meta = pod["metadata"]
    for container in pod["status"].get("containerStatuses", ()):
        words = ("logs", f"--namespace={meta['namespace']}", meta["name"], container["name"], f"--tail={LOG_LINES}")
        name = f"logs/{pod['spec']['nodeName']}/{meta['name']}/{container['name']}"
        yield f"{name}.log", functools.partial(kubectl.run, *words)
        if "terminated" in container.get("lastState", {}):  # the kubelet may have removed a restarted container
            yield f"{name}.previous.log", functools.partial(kubectl.run, *words, "--previous")


def _ask(kubectl: Kubectl, node: str, op: str) -> str:
    agent = agent_pod.of_node(kubectl, node)
    return agent.run(*agent_pod.PROGRAM, agent.socket, op, "-", stdin="{}")


def _network(kubectl: Kubectl, node: str) -> str:
    return agent_pod.of_node(kubectl, node).run_module("vyos_agent.daemon.kernel.node_facts")


def _ruleset(kubectl: Kubectl, node: str) -> str:
    agent = agent_pod.of_node(kubectl, node)
    directory, _, _ = agent.socket.rpartition("/")
    listing = json.loads(agent.run_module("vyos_agent.daemon.host.firewall_listing", directory))
    if "error" in listing:
        raise CommandError(listing["error"])
    return str(listing["text"])


def _local_ruleset() -> str:
    command = ["nft", "list", "ruleset"]
    try:
        return subprocess.run(command, capture_output=True, errors="replace", check=True, timeout=LIMIT_S).stdout
    except (OSError, subprocess.SubprocessError) as error:
        raise CommandError(f"listing the ruleset requires nft and root: {error}") from None


def _listed(kubectl: Kubectl, words: tuple[str, ...]) -> str:
    return _without_secrets(kubectl.get(*words))


def _without_secrets(objects: dict[str, Any]) -> str:
    """Return objects as JSON, without the pre-shared secret and without annotations that contain a copy of it."""

    def cleaned(fields: dict[str, Any]) -> dict[str, Any]:
        if "value" in fields.get("preSharedSecret", ()):
            fields["preSharedSecret"] = {"value": "(hidden)"}
        if fields.get("kind") == names.KIND and "metadata" in fields:
            _hide_foreign_annotations(fields["metadata"].get("annotations", {}))
        with_json = {
            name for name, value in fields.items() if isinstance(value, str) and value.lstrip().startswith("{")
        }
        copies = {name for name in with_json if "preSharedSecret" in fields[name]}
        return {name: value for name, value in fields.items() if name not in HIDDEN | copies}

    # The JSON parser calls `cleaned` for each nested object.
    return json.dumps(json.loads(json.dumps(objects), object_hook=cleaned), indent=1)


def _hide_foreign_annotations(annotations: dict[str, str]) -> None:
    """Hide the values that other tools have written. Rancher's, for example, is a compressed copy of the manifest."""
    for name in annotations:
        if not name.startswith(f"{names.GROUP}/"):
            annotations[name] = "(hidden)"


def _add(archive: tarfile.TarFile, name: str, text: str) -> None:
    data = text.encode()
    entry = tarfile.TarInfo(f"vyos-cluster/{name}")
    entry.size = len(data)
    entry.mtime = int(time.time())
    archive.addfile(entry, io.BytesIO(data))
