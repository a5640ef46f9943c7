"""The order of preference of each group's members with `placement: Spread`.

The order depends only on the names of the cluster, its groups and their members. The operator, the command line and
routers without Kubernetes therefore calculate the same order. A change of this calculation moves groups, and routers
without Kubernetes that run different releases would then disagree about the order.
"""

from __future__ import annotations

import functools
import hashlib
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping

from vyos_api.models.v1alpha1 import VyosCluster


def ordered(cluster: VyosCluster) -> VyosCluster:
    """Return the equivalent cluster with `placement: Ordered`: each group lists its members in the resulting order."""
    if cluster.spec.placement == "Ordered":
        return cluster
    orders = spread({group.name: group.members for group in cluster.spec.groups}, cluster.metadata.name)
    groups = tuple(
        group.model_copy(update={"primary": orders[group.name][0], "secondaries": orders[group.name][1:]})
        for group in cluster.spec.groups
    )
    spec = cluster.spec.model_copy(update={"placement": "Ordered", "groups": groups})
    return cluster.model_copy(update={"spec": spec})


def spread(groups: Mapping[str, Collection[str]], cluster: str) -> dict[str, tuple[str, ...]]:
    """Return the members of each group in an order that distributes the groups evenly.

    If all groups have the same members, the numbers of groups that any two members own differ by at most one. This is
    also true after the loss of one member.
    """
    orders: dict[str, tuple[str, ...]] = dict.fromkeys(sorted(groups), ())
    for place in range(max(map(len, groups.values()), default=0)):
        # A group's next member matters only if all earlier members are lost, so balance each such set separately.
        cases: defaultdict[frozenset[str], list[str]] = defaultdict(list)
        for group, order in orders.items():
            if len(groups[group]) > place:
                cases[frozenset(order)].append(group)
        for lost, ownerless in cases.items():
            others = (order for order in orders.values() if not lost.issuperset(order))
            loads = Counter(next(member for member in order if member not in lost) for order in others)
            owners = _assign({group: sorted({*groups[group]} - lost) for group in ownerless}, loads, cluster)
            orders |= {group: (*orders[group], owner) for group, owner in owners.items()}
    return orders


def _assign(choices: Mapping[str, Collection[str]], loads: Counter[str], cluster: str) -> dict[str, str]:
    """Assign each group to one of its members as evenly as possible. `loads` counts the groups that each member owns.

    Of all assignments that are equally even, this is the one with the smallest sum of hashes, as in rendezvous hashing.
    It therefore does not depend on the order of the groups, and one more group moves at most one group of each member.
    Groups are added one at a time, each with the shortest augmenting path (Harvey et al., Semi-matchings for bipartite
    graphs and load balancing, 2006).
    """
    owners: dict[str, str] = {}
    loads = loads.copy()
    for new, members in choices.items():
        # For each member, track the lowest cost of giving it another group, that group, and the group's current owner.
        costs = {member: _hash(cluster, new, member) for member in members}
        moves: dict[str, tuple[str, str | None]] = dict.fromkeys(members, (new, None))
        changed = True
        while changed:
            changed = False
            for group, owner in owners.items():
                if owner not in costs:
                    continue
                left = costs[owner] - _hash(cluster, group, owner)
                for member in choices[group]:
                    cost = left + _hash(cluster, group, member)
                    if member not in costs or cost < costs[member]:
                        costs[member] = cost
                        moves[member] = (group, owner)
                        changed = True
        last = min(costs, key=lambda member: (loads[member], costs[member]))
        loads[last] += 1
        target: str | None = last
        while target is not None:
            group, previous = moves[target]
            owners[group] = target
            target = previous
    return owners


@functools.lru_cache(maxsize=4096)
def _hash(*names: str) -> int:
    return int.from_bytes(hashlib.blake2b("/".join(names).encode(), digest_size=8).digest())
