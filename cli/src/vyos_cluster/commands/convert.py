"""`vyos-cluster convert`: conversion of VyOS and keepalived configurations to Kubernetes manifests, and back."""

from __future__ import annotations

import enum
import re
from pathlib import Path
from typing import Annotated

import typer

from vyos_api.manifests import yaml_writer
from vyos_api.names import DNS_LABEL, DNS_SUBDOMAIN
from vyos_cluster.convert.vrrp import merger, sources
from vyos_cluster.convert.vrrp.hook_files import HookFiles
from vyos_cluster.convert.vrrp.model import ConversionReport
from vyos_cluster.convert.vrrp.sources import RouterFile
from vyos_cluster.convert.vyos import conntrack_sync, exporter, importer, terminal, tokenizer
from vyos_cluster.output import reading
from vyos_cluster.output.diagnostics import InvalidInput, Note, Place


class To(enum.StrEnum):
    """Output formats of `convert`."""

    KUBERNETES = "kubernetes"
    VYOS = "vyos"
    COMMANDS = "commands"


def command(
    files: Annotated[
        list[str],
        typer.Argument(
            metavar="FILE|NODE=FILE",
            help="The file to convert; - is standard input. For VRRP, the configuration of each router, with the name "
            "of its Node.",
        ),
    ],
    to: Annotated[To, typer.Option(help="vyos: the syntax of config.boot; commands: `set` commands.")] = To.KUBERNETES,
    name: Annotated[
        str | None, typer.Option(help="Name of the VyosCluster. Default: the name in a comment of the file, or edge.")
    ] = None,
    namespace: Annotated[
        str | None,
        typer.Option(help="Namespace of the operator. Default: the one in a comment of the file, or vyos-cluster."),
    ] = None,
    hooks: Annotated[
        Path | None,
        typer.Option(
            metavar="DIR", help="For VRRP: write hooks and executables for checks there that call its scripts."
        ),
    ] = None,
) -> None:
    """Convert a VyOS or keepalived configuration to a VyosCluster, or a VyosCluster to a VyOS `cluster` block.

    vyos-cluster convert /config/config.boot | kubectl apply -f -

    To convert VRRP (experimental), give the configurations of all routers, from VyOS or keepalived:

    vyos-cluster convert r1=r1/keepalived.conf r2=r2/keepalived.conf > edge.yaml

    Options that cannot be converted are reported on stderr. Exit codes: 0 if the result was written, 1 for an error in
    the file, 2 for wrong usage.
    """
    for option, value in (("name", name), ("namespace", namespace)):
        if value is not None and not re.fullmatch(DNS_LABEL, value):
            text = f"is not a valid {option}: 1 to 63 lower-case letters, digits and '-'"
            raise typer.BadParameter(f"--{option}: {value!r} {text}")

    routers = [source for file in files if (source := sources.parse(file))]
    title = "" if routers else reading.title(files[0])
    try:
        if routers or len(files) > 1:
            _check(routers, len(files), to)
            written, notes = _convert_vrrp(routers, name, namespace, hooks)
        elif hooks:
            raise typer.BadParameter(f"--hooks is only for VRRP; {importer.VRRP_USAGE}")
        else:
            written, notes = _convert(sources.read_text(files[0]), to, name, namespace)
    except InvalidInput as error:
        for line in error.lines(title):
            typer.echo(line, err=True)
        raise typer.Exit(1) from None

    for note in notes:
        typer.echo(note.line(title), err=True)
    typer.echo(written, nl=False)


def _convert(text: str, to: To, name: str | None, namespace: str | None) -> tuple[str, list[Note]]:
    if to is not To.KUBERNETES:
        if name or namespace:
            raise typer.BadParameter("--name and --namespace are only for --to kubernetes")
        return exporter.export(text, to is To.COMMANDS)
    if sources.is_keepalived(text):
        raise InvalidInput((Place(), f"this is a keepalived.conf; {importer.VRRP_USAGE}"))

    source = tokenizer.read(text, options=importer.OPTIONS)
    if not source.paths and (error := terminal.hidden_setting(text, "", "set cluster ")):
        raise InvalidInput(error)
    from_comment = importer.names_in(source) or importer.Names()
    secret = from_comment.secret if name is None else None
    names = importer.Names(name or from_comment.cluster, namespace or from_comment.namespace, secret, from_comment.key)

    note = Note.comments(importer.comments_in(source))
    sync = conntrack_sync.find(tokenizer.read(text, ("service",)).paths, "cluster")
    manifests, notes = importer.manifests(source, names, sync)
    return yaml_writer.dump_all(manifests), sorted([*notes, note] if note else notes)


def _check(routers: list[RouterFile], arguments: int, to: To) -> None:
    """Raise BadParameter if the command line does not name the configurations of several routers."""
    nodes = [router.node for router in routers]
    if len(nodes) < arguments or len(nodes) < 2:
        raise typer.BadParameter("name two or more routers, each with the name of its Node: r1=FILE r2=FILE")
    if len(set(nodes)) < len(nodes) or [router.file for router in routers].count("-") > 1:
        raise typer.BadParameter("each router needs a name of its own, and only one can be read from standard input")
    if to is not To.KUBERNETES:
        raise typer.BadParameter("VRRP can be converted to Kubernetes only")
    for node in nodes:
        if not re.fullmatch(DNS_SUBDOMAIN, node):
            raise typer.BadParameter(f"{node!r} is not the name of a Node: lower-case letters, digits, '-' and '.'")


def _convert_vrrp(
    routers: list[RouterFile], name: str | None, namespace: str | None, hooks: Path | None
) -> tuple[str, list[Note]]:
    default = importer.Names()
    report = ConversionReport()
    names = importer.Names(name or default.cluster, namespace or default.namespace)
    read = [router.read(report) for router in routers]
    files = HookFiles(names.cluster, hooks)
    cluster = merger.merge([router for router in read if router], names, files, report)
    try:
        files.write()
    except OSError as error:
        raise typer.BadParameter(f"--hooks: {error}") from None
    return yaml_writer.dump(cluster), report.combined()
