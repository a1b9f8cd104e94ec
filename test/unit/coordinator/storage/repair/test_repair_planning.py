"""The decisions for one chunk, and how absences are judged."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.coordinator.storage.repair import planning
from cloudless.coordinator.storage.repair.fleet import (
    Availability,
    Fleet,
    Member,
    Redundancy,
    usual_absence_ms,
    vanished_together,
)
from cloudless.coordinator.storage.repair.planning import Copy
from cloudless.coordinator.storage.repair.queries import Chunk
from cloudless.coordinator.storage.repair.survey import Survey
from cloudless.core.model import NodePresence
from cloudless.core.storage.chunk_placement import Holder
from cloudless.core.storage.volume_tasks import RepositoryKeeper

CHUNK, SIZE, NOW_MS, HOUR_MS = b"c" * 32, 1 << 20, 10**9, 3_600_000
HOT, COLD = Redundancy(3), Redundancy(3, cold=True)
SHARDS = "a0 b1 c2 d3 e4 f5"
STANDINGS = {"brief": Availability.BRIEFLY_AWAY, "away": Availability.AWAY, "gone": Availability.GONE}


def fleet(names, zones="", **traits):
    """Each trait lists the nodes that have it."""

    def member(name, zone):
        has = {trait for trait, nodes in traits.items() if name in nodes}
        standing = next((value for trait, value in STANDINGS.items() if trait in has), Availability.ONLINE)
        holder = Holder(
            name,
            zone,
            online=standing is Availability.ONLINE,
            draining="draining" in has,
            refusing="OutsideHours" if "resting" in has else "",
            stable="unstable" not in has,
            metered="metered" in has,
            capacity_bytes=2**30,
            used_bytes=2**30 * ("full" in has),
        )
        return Member(holder, standing, disk_index=50 * ("replaced" in has))

    return Fleet({name: member(name, zones[at : at + 1]) for at, name in enumerate(names)}, {})


def rows(text):
    """`a` is a copy on node a, and `a2` its shard 2. A final `!` means just verified."""
    words = [(word.rstrip("!"), NOW_MS * word.endswith("!")) for word in text.split()]
    return [Copy(CHUNK, int(word[1:] or -1), word[0], CHUNK, SIZE, 10, verified) for word, verified in words]


def decide(text, policy, nodes):
    plan = planning.plan(CHUNK, SIZE, rows(text), policy, nodes, now_ms=NOW_MS)
    places = sorted(plan.ensure or [(copy.node_id, copy.position) for copy in plan.drop])
    named = " ".join(f"{node}{position if position >= 0 else ''}" for node, position in places)
    return f"{plan.work}: {'drop ' * bool(plan.drop)}{named}" if plan.work else plan.waiting


@pytest.mark.parametrize(
    ("text", "policy", "nodes", "expected"),
    [
        ("a b c", HOT, fleet("abcd"), ""),
        ("a b c", HOT, fleet("abcd", away="a"), "NodeAway"),
        ("a b c", HOT, fleet("abcd", brief="ab"), "NodeAway"),
        ("a b c", HOT, fleet("abcd", away="ab"), "repair: d"),
        ("a b c", HOT, fleet("abcd", gone="a"), "repair: d"),
        ("a b c", HOT, fleet("abcd", away="abc"), "NoSource"),
        ("a b c", HOT, fleet("abc", replaced="a"), "repair: a"),
        ("a", Redundancy(1), fleet("ab"), ""),
        ("a b", HOT, fleet("abcd", zones="xyyz"), "repair: d"),
        ("a b", HOT, fleet("abcde", full="c", resting="d", draining="e"), "NoTarget"),
        # Metered links carry only what is urgent.
        ("a b", HOT, fleet("abc", metered="c"), "Metered"),
        ("a b", HOT, fleet("abc", metered="ab"), "Metered"),
        ("a", HOT, fleet("ab", metered="ab"), "repair: b"),
        ("a", HOT, fleet("abc", metered="c"), "repair: b"),
        ("a", Redundancy(1), fleet("ab", draining="a", metered="a"), "move: b"),
        # A drain copies, verifies, and only then drops.
        ("a b c", HOT, fleet("abcd", draining="a"), "move: d"),
        ("a b c d!", HOT, fleet("abcd", draining="a"), "move: b c"),
        ("a b! c! d!", HOT, fleet("abcd", draining="a"), "move: drop a"),
        ("a b! c! d!", HOT, fleet("abcd", draining="a", brief="b"), ""),
        ("a b c d", HOT, fleet("abcd", gone="a"), ""),
        ("a b c z", HOT, fleet("abc"), "trim: drop z"),
        # Shards.
        ("a b c", COLD, fleet("abcdef", unstable="f"), ""),
        ("a b c", COLD, fleet("abcdef", zones="xxxyyy"), ""),
        ("a b c d", Redundancy(4, cold=True), fleet("abcdef"), ""),
        ("a b c a0 b1 c2 d3 e4", COLD, fleet("abcdef", zones="xxyyzz"), "recode: f5"),
        ("a b c a0! b1! c2! d3! e4! f5", COLD, fleet("abcdef"), "trim: f5"),
        ("a b c a0! b1! c2! d3! e4! f5!", COLD, fleet("abcdef"), "trim: drop a b c"),
        (SHARDS, COLD, fleet("abcdefg", away="a", unstable="bc"), "NodeAway"),
        (SHARDS, COLD, fleet("abcdefg", gone="a", unstable="g"), "repair: g0"),
        (SHARDS, COLD, fleet("abcdefg", away="ab"), "repair: g0"),
        (SHARDS, COLD, fleet("abcdef", away="ab", full="cd"), "repair: e f"),
        (SHARDS, HOT, fleet("abcdef", full="abc"), "recode: d e f"),
    ],
)
def test_chunk_repair_plan(text, policy, nodes, expected):
    assert decide(text, policy, nodes) == expected


@pytest.mark.parametrize(
    ("text", "expected"),
    [("", -1), ("a", 0), ("a b c", 2), ("a0 b1 c2", -1), ("a0 b1 c2 d3", 0), (SHARDS, 2), ("a0 a1 b2 c3 d4 e5", 1)],
)
def test_chunk_survival(text, expected):
    assert planning.survives(rows(text)) == expected


NAMES = "abcdefgh"
SOME = st.sets(st.sampled_from(NAMES), max_size=2)
TRAITS = ("brief", "away", "gone", "draining", "resting", "unstable", "metered", "full")


@given(
    whole=st.sets(st.sampled_from(NAMES), max_size=5),
    sharded=st.sampled_from([0, 3, 5, 6, 6, 8]),
    policy=st.builds(Redundancy, st.integers(1, 4), st.booleans()),
    traits=st.dictionaries(st.sampled_from(TRAITS), SOME, max_size=4),
)
def test_plans_end_and_drop_only_what_verified_copies_make_surplus(whole, sharded, policy, traits):
    nodes = fleet(NAMES, **traits)
    copies = rows(" ".join([*sorted(whole), *(f"{name}{at % 6}" for at, name in enumerate(NAMES[:sharded]))]))
    for _ in range(8):
        plan = planning.plan(CHUNK, SIZE, copies, policy, nodes, now_ms=NOW_MS)
        if not plan.work:
            return
        assert all(nodes.members[node].online for node, _ in plan.ensure)
        copies = [copy for copy in copies if copy not in plan.drop and (copy.node_id, copy.position) not in plan.ensure]
        copies += [Copy(CHUNK, position, node, CHUNK, SIZE, 11, NOW_MS) for node, position in plan.ensure]
        if plan.drop:
            proven = [copy for copy in copies if copy.verified_ms and nodes.members[copy.node_id].stays]
            assert planning.survives(proven) >= policy.copies - 1
            assert not planning.lacks_copies(copies, policy, nodes)
    pytest.fail(f"no end: {plan}")


def test_the_strictest_bucket_decides_for_a_shared_chunk():
    nodes = Fleet({}, {1: Redundancy(1, cold=True), 2: HOT})
    assert (nodes.policy([1, 2, 3]), nodes.policy([3])) == (HOT, None)


def test_the_usual_absence_is_the_longest_of_the_week():
    weekend = tuple(0 if hour < 8 or hour >= 114 else 900 for hour in range(168))
    assert usual_absence_ms(NodePresence(weekend, 0)) == 63 * HOUR_MS
    assert usual_absence_ms(NodePresence((-1,) * 168, 0)) == usual_absence_ms(None) == 0


@pytest.mark.parametrize(
    ("minutes", "total", "expected"),
    [([0, 1], 3, ""), ([0, 1, 9], 8, "abc"), ([0, 1, 9], 9, ""), ([0, 60, 61, 62], 6, "bcd"), ([0, 8, 16], 6, "")],
)
def test_mass_node_absence_is_detected(minutes, total, expected):
    since = {name: minute * 60_000 for name, minute in zip(NAMES, minutes, strict=False)}
    assert vanished_together(since, total) == set(expected)


KEPT = Redundancy(1, keepers=(RepositoryKeeper("a"), RepositoryKeeper("b"), RepositoryKeeper("f", full=True)))


@pytest.mark.parametrize(
    ("text", "nodes", "expected"),
    [
        ("a", fleet("abcf"), "repair: b"),
        ("a", fleet("abcf", gone="b"), ""),
        ("a", fleet("abcf", resting="b"), ""),
        ("a", fleet("abcf", metered="b"), ""),
        ("a", fleet("abcf", metered="a"), ""),
        ("a! b! f!", fleet("abcf"), ""),
        ("a b c", fleet("abcf"), "trim: a b"),
        ("a! b! c", fleet("abcf"), "trim: drop c"),
        ("a! c", fleet("ac", gone="a"), ""),
    ],
)
def test_only_keepers_get_a_copy_and_others_lose_theirs_once_a_keeper_has_verified_it(text, nodes, expected):
    assert decide(text, KEPT, nodes) == expected


@pytest.mark.parametrize(("policy", "sole"), [(HOT, 1), (KEPT, 0)])
def test_the_chunks_of_local_snapshots_are_not_counted_as_last_copies_of_objects(policy, sole):
    survey = Survey(Fleet(fleet("a").members, {1: policy}), NOW_MS)
    survey.add([Chunk(CHUNK, SIZE, [1], rows("a"))], lambda *_: ())
    (holder,) = survey.health([], b"").holders
    assert (holder.chunks, holder.sole) == (1, sole)
