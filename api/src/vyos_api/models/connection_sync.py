"""The model of a group's connection sync (`spec.groups[].connectionSync`)."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from vyos_api import limits
from vyos_api.schema.field_types import ApiModel, InterfaceName, Many, Network, Ordered


class ConnectionSync(ApiModel):
    """Copies the owner's conntrack entries to the other members, over TCP on spec.port."""

    networks: Annotated[Many[Network], Field(min_length=1, max_length=limits.NETWORKS), Ordered] | None = None
    """Connections from or to these networks belong to the group, and so do all connections with NAT to or from one of
    the group's addresses. Default: the subnets of the group's addresses."""
    interface: InterfaceName | None = None
    """The interface that carries the conntrack entries; one of spec.interfaces. Default: the first one that works."""
