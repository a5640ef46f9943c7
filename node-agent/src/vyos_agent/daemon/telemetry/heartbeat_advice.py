"""What to check when a peer's heartbeats do not arrive. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable

import msgspec

from vyos_agent.daemon.telemetry.problem_log import EDIT_PENDING, STOPPED
from vyos_api.agent.node_config import NodeConfig
from vyos_api.condition_reasons import DegradedReason
from vyos_api.names import FILE_UID, KILL_DAEMON
from vyos_api.problem_kinds import FailoverEffect, ProblemKind
from vyos_api.states import LinkProblem, Liveness
from vyos_api.status.finding import Finding
from vyos_api.status.problems import Problem


def checklist(config: NodeConfig) -> str:
    """Return the advice. It is short, because the status in Kubernetes cuts a message at `limits.PROBLEM_TEXT`."""
    daemon = "its daemon (systemctl status vyos-cluster)" if config.uid == FILE_UID else "its agent pod"
    suspects = [daemon, f"both firewalls (UDP port {config.port})"]
    if any(interface not in config.unicast_addresses for interface in config.interfaces):
        suspects.append("IGMP snooping" if ipaddress.ip_address(config.mcast_group).version == 4 else "MLD snooping")
    return f"check {', '.join(suspects)} and the secret"


def for_silent_peer(config: NodeConfig, peer: str, state: str) -> str:
    """Return the advice about a peer that is Dead or Unheard. Only the log and the daemon's own status have it."""
    advice = f"if {peer} is switched on and connected, {checklist(config)}"
    if state == Liveness.UNHEARD:  # the kernel drops packets from one of its own addresses without a trace
        advice += "; if it is a clone, give it its own IP addresses and host name"
    return advice


def for_unknown_sender(config: NodeConfig) -> str:
    """Return the advice about a sender that the configuration does not name. No frame shows which cause applies."""
    finish = "finish the files, or stop its daemon" if config.uid == FILE_UID else "check its agent pod, or stop it"
    return (
        f"if a member is being added or removed, {finish}; "
        "if another pair has this metadata.name and secret, change them on that pair"
    )


def failed_daemon(config: NodeConfig, peer: str) -> Finding:
    """Return what to do about a peer whose guardian has announced its departure."""
    advice = "read the log of its agent pod, which Kubernetes restarts"
    if config.uid == FILE_UID:  # systemd restarts a crashed daemon, but does not notice a hung one
        advice = f"read its log; if it does not return, run {KILL_DAEMON} there, or start the unit if it is stopped"
    return Finding(f"the daemon of {peer} has crashed or hangs, as its guardian reports", advice)


def with_message(config: NodeConfig, problem: Problem, has_failed: Callable[[str], bool]) -> Problem:
    """Add the message to the problem of a missing peer. Reports omit it, because 63 would not fit into the status.

    `has_failed(peer)` returns whether the guardian of a peer has announced its departure.
    """
    if problem.kind != ProblemKind.PEER:
        return problem
    cause = ""
    if problem.state == Liveness.LEFT and has_failed(problem.name):
        fact, advice = failed_daemon(config, problem.name)
    elif problem.state == Liveness.LEFT:
        fact = f"{problem.name} has left the cluster"
        advice = "its daemon has shut down, or no longer serves this cluster"
        cause = STOPPED
    else:
        silence = f"for {config.dead_ms / 1000:g} s" if problem.state == Liveness.DEAD else "since its start"
        fact = f"{config.node} has received no heartbeat from {problem.name} {silence}"
        advice = for_silent_peer(config, problem.name, problem.state)
    return msgspec.structs.replace(problem, fact=fact, advice=advice, cause=cause, reason=f"Peer{problem.state}")


def edit_pending(config: NodeConfig, *, of_secret: bool) -> Problem:
    """Return that the heartbeats still depend on the settings from before an edit. It is in no report."""
    setting = "pre-shared secret" if of_secret else "heartbeat interface, port or address"
    fact = f"{config.node} still accepts the previous {setting}, because a member has not confirmed the new one"
    advice = "make the same edit on all members, or undo it"
    if of_secret and config.uid == FILE_UID:
        advice += (
            "; if this stays although all run with the new secret, stop all daemons, delete *.endpoints "
            "in their state directories (by default /var/lib/vyos-cluster), and start them"
        )
    return Problem(ProblemKind.CONFIGURATION, "", EDIT_PENDING, effect=FailoverEffect.NONE, fact=fact, advice=advice)


def peer_replies(config: NodeConfig, peer: str, interface: str) -> Problem:
    """Return the problem of a peer that replies to ARP or NDP, but is not heard."""
    return Problem(
        kind=ProblemKind.LINK,
        name=interface,
        state=LinkProblem.BLOCKED,
        reason=DegradedReason.PEER_UNHEARD,
        effect=FailoverEffect.NONE,  # it only explains why a peer is missing, and there may be other standbys
        fact=f"{peer} replies on {interface}, but its heartbeats do not reach {config.node}",
        advice=checklist(config),
        cause=peer,
    )
