"""Parse the command line of the heartbeat daemon."""

from __future__ import annotations

import argparse
import os
import re
from collections.abc import Callable, Sequence
from pathlib import Path

from vyos_agent.daemon.process import logs
from vyos_api import __version__, host_units, names
from vyos_api.runtime import env_settings

NODE = re.compile(r"[A-Za-z0-9]([-A-Za-z0-9.]{0,251}[A-Za-z0-9])?")
"""Node names are DNS subdomains in Kubernetes (RFC 1123). Routers without Kubernetes may also use uppercase letters."""


def parse(argv: Sequence[str] | None) -> argparse.Namespace:
    """Return the options. Exits with a message if they are invalid."""
    parser = _parser()
    with env_settings.quiet_broken_pipe():
        options = parser.parse_args(argv)
    if options.config is None and options.control is None:
        parser.error("nothing to serve: give --config FILE, or --control SOCKET for configuration by kube-sync")
    if options.check and options.config is None:
        parser.error("--check needs --config FILE")
    return options


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="vyos-cluster-heartbeat",
        description="Holds the shared addresses of VyosClusters on this router.",
        epilog="Signals: SIGTERM and SIGINT leave all clusters and end; SIGHUP reads the manifest again. "
        f"The Debian package has the folder docs in {names.PACKAGE_DOCUMENTS}.",
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("--version", action="version", version=f"%(prog)s {__version__}")
    add("--node", required=True, type=_node, metavar="NAME", help="this router's name in the clusters' groups")
    add("--control", type=Path, metavar="SOCKET", help="serve requests on this socket (docs/control-socket.md)")
    add("--control-gid", type=int, metavar="GID", help="let this group use the control socket; default: only root")
    add("--metrics-socket", type=Path, metavar="SOCKET", help="serve only metrics on this socket, for the exporter")
    add("--metrics-group", metavar="NAME", help="let this group use the metrics socket; default: only root")
    add("--state", type=Path, metavar="DIR", help="save configurations and epochs in this directory")
    add("--pod", metavar="UID", help="if another pod has saved the state, wait up to 30 s for kube-sync to confirm it")
    add_file = parser.add_mutually_exclusive_group().add_argument
    add_file("--config", type=Path, metavar="FILE", help="serve the VyosCluster in this manifest, without Kubernetes")
    text = "serve the VyosCluster in this manifest, if the file exists, until kube-sync configures one of that name"
    add_file("--initial-config", type=Path, metavar="FILE", help=text)
    add("--check", action="store_true", help="only read --config as a reload would; exit with 2 if it is invalid")
    text = "with a manifest and unicast: an address of another member; once for each"
    add("--peer", type=_peer, action="append", default=[], metavar="NAME=ADDRESS", help=text)
    add(
        "--hooks",
        type=Path,
        metavar="DIR",
        help="run hooks from this directory when groups move (docs/host-services.md)",
    )
    text = "host units that a group may name, as globs (ssh,openvpn@*); default: all that a node does not need"
    add("--host-services", type=_globs, default=host_units.ALL, metavar="GLOB[,GLOB]", help=text)
    text = "hand the groups over when this directory of systemd shows that the host shuts down; default: %(default)s"
    add("--systemd-units", type=Path, default=names.SYSTEMD_UNITS, metavar="DIR", help=text)
    level = os.environ.get("LOG_LEVEL", "INFO")
    log_format = os.environ.get("LOG_FORMAT", "text")
    add("--log-level", type=_one_of(logs.LEVELS), default=level, metavar="LEVEL", help=f"{', '.join(logs.LEVELS)}")
    add("--log-format", type=_one_of(logs.FORMATS), default=log_format, metavar="FORMAT", help="text or json")
    return parser


def _node(text: str) -> str:
    if not NODE.fullmatch(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a node name: use letters, digits, '-' and '.', at most 253")
    return text.lower()  # a manifest has only lower-case names, and the kubelet does the same with a host name


def _peer(text: str) -> tuple[str, str]:
    name, _, address = text.partition("=")
    if not NODE.fullmatch(name) or not address:
        raise argparse.ArgumentTypeError(f"{text!r} is not of the form NAME=ADDRESS")
    return name.lower(), address


def _globs(text: str) -> tuple[str, ...]:
    try:
        return host_units.patterns(text)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def _one_of(words: Sequence[str]) -> Callable[[str], str]:
    """Check a value against a list. Unlike argparse's `choices`, this also checks defaults from the environment."""

    def check(text: str) -> str:
        if text not in words:
            raise argparse.ArgumentTypeError(f"{text!r} is not one of {', '.join(words)}")
        return text

    return check
