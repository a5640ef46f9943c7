"""Services whose `externalIPs` divert traffic that a gateway should forward (CVE-2020-8554). Pure.

kube-proxy sends all packets for an external IP to the Service, even packets from LAN clients to the internet. The
operator reports such Services. The chart's admission policy rejects new ones, based on the list of shared addresses.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from vyos_api import limits, names
from vyos_api.agent.node_config import NodeConfig
from vyos_api.schema import cel_rules
from vyos_operator import manifests
from vyos_operator.kube import resources
from vyos_operator.observed import Body, Plan
from vyos_operator.status import wording


def of_service(body: Body) -> tuple[str, ...]:
    """Return the external IPs of a Service, in canonical form. Unparsable ones are kept as they are."""
    texts = (body.get("spec") or {}).get("externalIPs") or ()
    return tuple(str(cel_rules.parse_ip(text) or text[: limits.ADDRESS_TEXT]) for text in texts)


def is_gateway(config: NodeConfig) -> bool:
    """Return whether a cluster forwards traffic: it has connection sync, routes, or addresses on several interfaces."""
    interfaces = {address.interface for group in config.groups for address in group.addresses if address.interface}
    return len(interfaces) > 1 or any(group.is_gateway for group in config.groups)


def foreign(services: Mapping[str, Iterable[str]], allowed: Collection[str]) -> dict[str, str]:
    """Map each offending Service (NAMESPACE/NAME) to its first external IP that is not in `allowed`."""
    first = {path: next((ip for ip in addresses if ip not in allowed), None) for path, addresses in services.items()}
    return {path: ip for path, ip in first.items() if ip is not None}


def message(services: Mapping[str, str]) -> str:
    """Return the condition message about Services whose external IPs can intercept a gateway's traffic."""
    listed = wording.names(f"{path} ({ip})" for path, ip in sorted(services.items()))
    return (
        f"Service {listed} can intercept the clients' traffic to an address that is not shared: remove the address "
        "from its spec.externalIPs, or add it to the chart's value policy.allowedExternalIPs."
    )


def plan(parameters: Body | None, shared: Iterable[str]) -> Plan:
    """Plan the update of the admission policy's parameters, which exist only while the chart installs that policy."""
    if parameters is None:
        return Plan()
    annotations = {names.ANNOTATION_SHARED_ADDRESSES: ",".join(sorted(shared))}
    if manifests.has_fields(annotations, parameters["metadata"].get("annotations")):
        return Plan()
    # With the uid, the API server does not create the object again after Helm has deleted it.
    identity = {key: parameters["metadata"][key] for key in ("namespace", "name", "uid", "resourceVersion")}
    return Plan(apply=({**resources.SECRETS.type_meta, "metadata": {**identity, "annotations": annotations}},))
