"""Conversion of the VRRP configurations of several routers to one VyosCluster."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from vyos_api import limits
from vyos_api.models.v1alpha1 import Spec, parse
from vyos_api.schema.validation_errors import InvalidObject
from vyos_cluster.convert.vrrp import conntrackd, group_fields, grouping, links, timing
from vyos_cluster.convert.vrrp.hook_files import HookFiles
from vyos_cluster.convert.vrrp.model import ConversionReport, Router
from vyos_cluster.convert.vyos import host_access
from vyos_cluster.convert.vyos.importer import Names, place_of
from vyos_cluster.output.diagnostics import InvalidInput, Rank

_WITHOUT_KUBERNETES = "without Kubernetes, add that Secret to the file, as in /etc/vyos-cluster/cluster.yaml.example"


def merge(routers: Sequence[Router], names: Names, files: HookFiles, report: ConversionReport) -> dict[str, Any]:
    """Return the VyosCluster. Raises InvalidInput with all errors, including those that the report already has."""
    _raise_errors(report)

    groups = grouping.groups(routers, report)
    if not groups:
        report.add_error(routers[0].at, "all VRRP groups in these files are disabled")
    for group in groups:
        if len(group.order) < 2:
            text = f"{group.name} is on {group.primary} only, but a group needs two members"
            report.add_error(
                group.at, f"{text}; name the other router too, enable it there, or remove {group.name} here"
            )
    if len(groups) > limits.GROUPS:
        text = f"there are {len(groups)} groups, and a cluster has at most {limits.GROUPS}"
        hint = f"use sync groups of at most {limits.SERVICES} addresses, or convert some with another --name"
        report.add_error(groups[limits.GROUPS].at, f"{text}; {hint}")
    _raise_errors(report)

    interfaces = links.heartbeat_interfaces(groups, report)
    unicast = links.unicast(groups, interfaces, report)
    entries = group_fields.entries(groups, files, report)
    spec = {"interfaces": interfaces, **timing.fields(groups, routers, report), **links.multicast_group(groups)}
    cluster = names.manifest(spec | unicast | names.reference | {"groups": entries})
    _raise_errors(report)

    conntrackd.replace(routers, groups, cluster["spec"], report)
    valid_spec = _validate(cluster, report)

    # The steps that remain for the user.
    report.add_note(routers[0].at, _firewall_note(valid_spec), Rank.TWO_OWNERS)
    report.notes += host_access.notes(valid_spec, routers[0].at, has_hooks=files.needed)
    create = f"kubectl --namespace {names.namespace} create secret generic {names.secret_name}"
    text = f'{create} --from-literal={names.key}="$(openssl rand -base64 24)"'
    report.add_note(routers[0].at, f"by hand: create a pre-shared secret: {text}; {_WITHOUT_KUBERNETES}", Rank.REQUIRED)
    if files.directory and files.needed:
        text = "into /etc/vyos-cluster/hooks on each router, with root as their owner; the scripts must stay in place"
        report.add_note(routers[0].at, f"by hand: copy the files of {files.directory} {text}", Rank.REQUIRED)
    return cluster


def _firewall_note(spec: Spec) -> str:
    """Return what a firewall must admit. The files need not show the firewall, so every conversion has this note."""
    ports = "UDP and TCP" if any(group.connection_sync for group in spec.groups) else "UDP"
    return (
        f"by hand: admit {ports} port {spec.port} between the routers on {', '.join(spec.interfaces)} in every "
        "firewall, and IGMP or MLD for multicast; a rule for VRRP does not match the heartbeats"
    )


def _validate(cluster: dict[str, Any], report: ConversionReport) -> Spec:
    """Return the parsed spec. Raises InvalidInput with its errors and those that the report already has."""
    start = report.where["spec.groups[0]"]
    try:
        spec = parse(cluster).spec
    except InvalidObject as error:
        report.errors += [(place_of(problem.field, report.where, start), str(problem)) for problem in error.problems]
    _raise_errors(report)
    return spec


def _raise_errors(report: ConversionReport) -> None:
    if report.errors:
        raise InvalidInput(*sorted(set(report.errors)))
