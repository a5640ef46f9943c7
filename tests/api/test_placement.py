"""`placement: Spread`: how evenly it distributes the groups, and how few of them an edit moves."""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Collection, Iterable

from hypothesis import given
from hypothesis import strategies as st

from api import objects
from vyos_api import placement
from vyos_api.agent import node_config_render
from vyos_api.models import v1alpha1

MEMBERS = tuple(f"node{i}" for i in range(7))
NAMES = st.text("abcxyz-", min_size=1, max_size=6)
GROUPS = st.sets(NAMES, min_size=1, max_size=16)
SIZES = st.integers(2, len(MEMBERS))
Orders = dict[str, tuple[str, ...]]


def spread(groups: Iterable[str], members: Collection[str], cluster: str = "edge") -> Orders:
    return placement.spread(dict.fromkeys(groups, members), cluster)


def loads(orders: Orders, members: Iterable[str], lost: Collection[str] = ()) -> Counter[str]:
    """Return the number of groups that each remaining member owns."""
    owned = Counter(dict.fromkeys(set(members) - set(lost), 0))
    owned.update(next(m for m in order if m not in lost) for order in orders.values())
    return owned


def difference(owned: Counter[str]) -> int:
    return max(owned.values()) - min(owned.values())


def moved(before: Orders, after: Orders) -> int:
    return sum(before[group][0] != after[group][0] for group in before.keys() & after.keys())


@given(groups=GROUPS, size=SIZES, cluster=NAMES)
def test_spread_is_even_before_and_after_any_single_failure(groups: set[str], size: int, cluster: str) -> None:
    members = MEMBERS[:size]
    orders = spread(groups, members, cluster)
    assert {group: sorted(order) for group, order in orders.items()} == dict.fromkeys(groups, sorted(members))
    assert difference(loads(orders, members)) <= 1
    assert {lost for lost in members if difference(loads(orders, members, {lost})) > 1} == set()


@given(st.dictionaries(NAMES, st.sets(st.sampled_from(MEMBERS[:4]), min_size=2), min_size=1, max_size=5))
def test_spread_with_different_members_is_as_even_as_possible(groups: dict[str, set[str]]) -> None:
    def unevenness(owners: Iterable[str]) -> int:
        return sum(count**2 for count in Counter(owners).values())

    orders = placement.spread(groups, "edge")
    best = min(unevenness(owners) for owners in itertools.product(*groups.values()))
    assert unevenness(order[0] for order in orders.values()) == best


@given(groups=GROUPS, size=SIZES, data=st.data())
def test_spread_does_not_depend_on_the_order_in_the_spec(groups: set[str], size: int, data: st.DataObject) -> None:
    shuffled = data.draw(st.permutations(sorted(groups)))
    members = data.draw(st.permutations(MEMBERS[:size]))
    assert spread(shuffled, members) == spread(sorted(groups), MEMBERS[:size])


@given(groups=GROUPS, size=SIZES, new=NAMES)
def test_new_group_moves_at_most_one_group_of_each_other_member(groups: set[str], size: int, new: str) -> None:
    members = MEMBERS[:size]
    before, after = spread(groups - {new}, members), spread(groups | {new}, members)
    assert moved(before, after) < size
    left = Counter(order[0] for group, order in before.items() if after[group][0] != order[0])
    assert set(left.values()) <= {1}


def test_edit_moves_few_groups_on_average() -> None:
    """Twelve groups on four members. A lost member must move three groups, and a new one two."""
    groups = [f"group{i}" for i in range(12)]
    clusters = [f"cluster{i}" for i in range(50)]

    def average(groups_after: list[str], members_after: tuple[str, ...]) -> float:
        pairs = ((spread(groups, MEMBERS[:4], c), spread(groups_after, members_after, c)) for c in clusters)
        return sum(moved(before, after) for before, after in pairs) / len(clusters)

    assert average([*groups, "new"], MEMBERS[:4]) < 1.5
    assert average(groups[1:], MEMBERS[:4]) < 1.5
    assert 3 <= average(groups, MEMBERS[1:4]) < 4.5
    assert 2 <= average(groups, MEMBERS[:5]) < 4.5


def test_node_configs_have_the_spread_order() -> None:
    """A change of this order moves groups. Routers without Kubernetes disagree while they run different releases."""
    spec = {"metadata.name": "edge", "metadata.uid": "5e0c", "metadata.generation": 3, "spec.placement": "Spread"}
    cluster = v1alpha1.parse(objects.changed(objects.cluster(), spec))
    orders = {group.name: group.members for group in node_config_render.render(cluster, "node2").groups}
    assert orders == {"cluster": ("node1", "node3", "node2"), "v6": ("node2", "node1")}
    assert placement.ordered(placement.ordered(cluster)) == placement.ordered(cluster)
