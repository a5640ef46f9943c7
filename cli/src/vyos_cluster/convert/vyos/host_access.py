"""Notes about the access to its routers that a converted cluster needs, and that an installation may not grant."""

from __future__ import annotations

from vyos_api.host_units import CHART_HINT
from vyos_api.models.v1alpha1 import Spec
from vyos_cluster.output.diagnostics import Note, Place, Rank

_SYSTEMD = f"by hand: {CHART_HINT}; without it, checks with exec or unit fail, and no host service or hook runs"


def needs_systemd(spec: Spec) -> bool:
    """Return whether agents in Kubernetes need the node's systemd for this spec."""
    has_units = any(group.units for group in spec.groups)
    has_host_checks = any(check.exec or check.unit for group in spec.groups for check in group.checks)
    return has_units or has_host_checks or spec.effective_fence == "Nftables"


def notes(spec: Spec, at: Place, *, has_hooks: bool = False) -> list[Note]:
    """Return the notes. `has_hooks` says whether the cluster needs files in the directory of the hooks."""
    return [Note(at, _SYSTEMD, rank=Rank.REQUIRED)] if has_hooks or needs_systemd(spec) else []
