"""The order of preference of each group's members with `placement: Spread`.

Each member should own about the same number of groups, even after a failure. So the orders are built place by place.
With six groups on the members a, b and c, each member first becomes the primary of two groups. Then the two groups of
a get different second members, b and c, so that each of them owns three groups if a fails. The same goes for b and c.

The order depends only on the names of the cluster, its groups and their members. The operator, the command line and
routers without Kubernetes therefore calculate the same order. A change of this calculation moves groups, and routers
without Kubernetes that run different releases would then disagree about the order.
"""

from __future__ import annotations

import functools
import hashlib
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # a query of a daemon starts without the models
    from vyos_api.models.v1alpha1 import VyosCluster


def ordered(cluster: VyosCluster) -> VyosCluster:
    """Return the equivalent cluster with `placement: Ordered`: each group lists its members in the resulting order."""
    if cluster.spec.placement == "Ordered":
        return cluster
    orders = spread({group.name: group.members for group in cluster.spec.groups}, cluster.metadata.name)
    groups = []
    for group in cluster.spec.groups:
        primary, *secondaries = orders[group.name]
        groups.append(group.model_copy(update={"primary": primary, "secondaries": tuple(secondaries)}))
    spec = cluster.spec.model_copy(update={"placement": "Ordered", "groups": tuple(groups)})
    return cluster.model_copy(update={"spec": spec})


def spread(groups: Mapping[str, Collection[str]], cluster: str) -> dict[str, tuple[str, ...]]:
    """Return the members of each group in an order that distributes the groups evenly.

    If all groups have the same members, the numbers of groups that any two members own differ by at most one. This is
    also true after the loss of one member.
    """
    orders: dict[str, tuple[str, ...]] = dict.fromkeys(sorted(groups), ())
    places = max((len(members) for members in groups.values()), default=0)
    for place in range(places):
        # A group's next member matters only if all earlier members are lost, so balance each such set separately.
        cases: defaultdict[frozenset[str], list[str]] = defaultdict(list)
        for group, order in orders.items():
            if len(groups[group]) > place:
                cases[frozenset(order)].append(group)
        for lost, ownerless in cases.items():
            choices = {group: sorted(set(groups[group]) - lost) for group in ownerless}
            owners = _assign(choices, _loads(orders, lost), cluster)
            for group, owner in owners.items():
                orders[group] = (*orders[group], owner)
    return orders


def _loads(orders: Mapping[str, tuple[str, ...]], lost: frozenset[str]) -> Counter[str]:
    """Count the groups that each member owns after the loss of the members `lost`, by the orders built so far."""
    loads: Counter[str] = Counter()
    for order in orders.values():
        for member in order:
            if member not in lost:
                loads[member] += 1
                break
    return loads


def _assign(choices: Mapping[str, Collection[str]], loads: Counter[str], cluster: str) -> dict[str, str]:
    """Assign each group to one of its members as evenly as possible. `loads` counts the groups that each member owns.

    Of all assignments that are equally even, this is the one with the smallest sum of hashes, as in rendezvous hashing.
    It therefore does not depend on the order of the groups, and one more group moves at most one group of each member.
    Groups are added one at a time, each with the shortest augmenting path (Harvey et al., Semi-matchings for bipartite
    graphs and load balancing, 2006).

    Such a path is a chain of moves: the new group goes to a, which passes one of its groups on to b. Only the last
    member of the chain ends up with one more group. The chain's cost is by how much it changes the sum of hashes.
    """
    owners: dict[str, str] = {}
    loads = loads.copy()
    for new, members in choices.items():
        # For each member, track the lowest cost of giving it another group, that group, and the group's current owner.
        costs = {member: _hash(cluster, new, member) for member in members}
        moves: dict[str, tuple[str, str | None]] = dict.fromkeys(members, (new, None))

        # Extend the chains until none gets cheaper (Bellman-Ford).
        changed = True
        while changed:
            changed = False
            for group, owner in owners.items():
                if owner not in costs:
                    continue
                cost_without_group = costs[owner] - _hash(cluster, group, owner)
                for member in choices[group]:
                    cost = cost_without_group + _hash(cluster, group, member)
                    if member not in costs or cost < costs[member]:
                        costs[member] = cost
                        moves[member] = (group, owner)
                        changed = True

        # Take the cheapest chain that ends at a least loaded member, and carry out its moves from the end.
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
