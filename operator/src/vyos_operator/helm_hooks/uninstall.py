"""The last step of `helm uninstall`: clear the statuses and the owner labels, which nobody updates any more."""

from __future__ import annotations

import asyncio
import datetime
import os

from vyos_api import names
from vyos_api.condition_reasons import AvailableReason, ConditionType
from vyos_api.runtime.times import timestamp
from vyos_operator.controllers import owner_labels
from vyos_operator.helm_hooks.checks import DEPLOYMENTS
from vyos_operator.kube import kube_client, resources
from vyos_operator.kube.kube_client import KubeClient, NotFound, NotServed

MESSAGE = (
    "The chart was uninstalled, so the state is unknown: install it again. Static pods serve this cluster until their "
    "files are removed."
)


async def run() -> None:
    """Clear each status except for the epochs, and remove owner labels. Do nothing while the operator exists."""
    api = KubeClient(kube_client.connect(await kube_client.configuration()))
    kind = resources.CLUSTERS
    condition = {
        "status": "Unknown",
        "reason": AvailableReason.NOT_INSTALLED,
        "message": MESSAGE,
        "lastTransitionTime": timestamp(datetime.datetime.now(datetime.UTC)),
    }
    unknown = [{"type": name, **condition} for name in (ConditionType.AVAILABLE, ConditionType.READY)]
    removed = dict.fromkeys(("owners", "addresses", "members", "unknownMembers", "nodes"))
    body = {"status": {"conditions": unknown, **removed}}
    try:
        if await _is_installed(api):  # this Job was applied like any other object, and not run as a hook
            print("the operator is still installed, so there is nothing to do")
            return
        if os.environ.get("OWNER_LABELS") == "true":
            nodes = await api.request("GET", resources.NODES.path(), accept=kube_client.METADATA_ONLY, what="Nodes")
            present = {node["metadata"]["name"]: owner_labels.of_node(node) for node in nodes.get("items") or ()}
            await owner_labels.write(owner_labels.changes({}, present), api)
        for name in await api.versions(resources.ResourceWatch(kind, None)):
            path = kind.path(name=name, sub="status")
            query = {"fieldManager": names.OPERATOR_MANAGER}
            await api.request("PATCH", path, query, what=name, body=body, content_type=kube_client.MERGE)
    except (NotFound, NotServed):
        if await api.serves_clusters():  # a cluster was deleted meanwhile, so fail and let the Job retry
            raise
    finally:
        await api.close()


async def _is_installed(api: KubeClient) -> bool:
    try:
        operator = await api.read(DEPLOYMENTS, os.environ["OPERATOR_NAMESPACE"], os.environ["OPERATOR_DEPLOYMENT"])
    except NotFound:
        return False
    return "deletionTimestamp" not in operator["metadata"]


if __name__ == "__main__":
    asyncio.run(run())
