"""Where the copies of a chunk go, and how many acknowledge a write."""

from collections import Counter
from dataclasses import replace
from itertools import islice

import pytest

from cloudless.core.storage.chunk_placement import Holder, ranked, wanted_copies, write_quorum

CHUNKS = [number.to_bytes(32) for number in range(1000)]


def holder(name, **fields):
    return replace(Holder(name, online=True, stable=True, capacity_bytes=100), **fields)


def first(count, chunk, holders, beside=()):
    return [each.node_id for each in islice(ranked(chunk, holders, beside), count)]


@pytest.mark.parametrize(
    ("factor", "members", "quorum"), [(3, 0, 1), (3, 1, 1), (3, 2, 2), (3, 9, 2), (1, 9, 1), (5, 9, 3)]
)
def test_the_quorum_is_a_majority_of_the_copies_that_are_possible(factor, members, quorum):
    assert write_quorum(factor, [holder(f"n{number}") for number in range(members)]) == quorum


def test_sleeping_and_full_holders_count_but_leaving_ones_do_not():
    assert wanted_copies(5, [holder("a", online=False), holder("b", refusing="DiskFull"), holder("c")]) == 3
    assert (
        wanted_copies(
            5, [holder("a", gone=True), holder("b", draining=True), holder("c"), holder("d", capacity_bytes=0)]
        )
        == 1
    )


def test_copies_spread_over_machines_then_zones_and_avoid_metered_links():
    holders = [
        holder("a1", machine="a"),
        holder("a2", machine="a"),
        holder("b"),
        holder("c", zone="z"),
        holder("m", metered=True),
    ]
    for chunk in CHUNKS[:50]:
        assert sorted(name[0] for name in first(3, chunk, holders)) == ["a", "b", "c"]
        assert first(5, chunk, holders, beside=holders[:1]) == ["c", "b", "m", "a2"]


def test_shares_follow_capacity_and_stability():
    holders = [holder("small"), holder("large", capacity_bytes=400), holder("laptop", capacity_bytes=400, stable=False)]
    shares = Counter(first(1, chunk, holders)[0] for chunk in CHUNKS)
    assert dict(shares) == pytest.approx({"small": 167, "large": 667, "laptop": 167}, abs=40)


def test_a_new_holder_does_not_reorder_the_others():
    holders = [holder(f"n{number}") for number in range(5)]
    for chunk in CHUNKS[:50]:
        with_new = first(6, chunk, [holder("new"), *reversed(holders)])
        assert [name for name in with_new if name != "new"] == first(5, chunk, holders)
