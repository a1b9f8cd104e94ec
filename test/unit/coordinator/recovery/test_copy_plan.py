"""The choice of holders, and of the files that a place gets and deletes."""

import dataclasses

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.backups.control_plane import parts
from cloudless.backups.control_plane.histories import REVISION_GAP
from cloudless.coordinator.recovery.copies import plan
from cloudless.coordinator.recovery.copies.plan import Candidate

KEY, FORMER, FOREIGN = "a" * 24, "b" * 24, "c" * 24
OWN, OTHER = "1" * 16, "2" * 16
WRITER = plan.Writer(key_id=KEY, former_key_ids=(FORMER,), chain=OWN, index=1000, began_at_ms=0)
LATER_MS = plan.OTHER_HISTORY_KEPT_MS + 100


def segment(number: int, *, key_id: str = KEY, chain: str = OWN, index: int = 0) -> parts.Part:
    return parts.Part(key_id=key_id, chain=chain, number=number, index=index or 10 * number, at_ms=1, is_base=False)


def base(number: int, **fields) -> parts.Part:
    return dataclasses.replace(segment(number, **fields), is_base=True)


def names(*files: parts.Part) -> list[str]:
    return [file.name for file in files]


@pytest.mark.parametrize(
    ("better", "worse"),
    [
        ({"machine": "own"}, {"failed": True}),
        ({"instability": 3}, {"machine": "own", "holding": True}),
        ({}, {"instability": 1, "holding": True}),
        ({"holding": True, "enrolled_at_ms": 9}, {}),
        ({}, {"enrolled_at_ms": 9}),
    ],
)
def test_the_order_of_preference(better, worse):
    nodes = [Candidate(**{"node_id": name, "machine": name} | fields) for name, fields in (("a", worse), ("b", better))]
    assert [node.node_id for node in plan.choose(nodes, count=3, own_machine="own")] == ["b", "a"]


def test_holders_are_spread_over_machines_and_zones():
    nodes = [Candidate(node_id=name, machine=name[0], zone=name[1]) for name in ("1x", "1y", "2x", "3z")]
    assert [node.node_id for node in plan.choose(nodes, count=3, own_machine="")] == ["1x", "3z", "2x"]


@pytest.mark.parametrize(
    ("held", "sent"),
    [
        ([], [8, 9]),
        ([base(1), *map(segment, range(2, 6))], [6, 7, 8, 9]),  # the old copy stays current meanwhile
        ([base(1), segment(2)], [8, 9]),  # its next segment has left the outbox
        ([base(7), segment(9)], [8]),
    ],
)
def test_segments_extend_the_copy_that_a_place_has(held, sent):
    outbox = [base(7), *map(segment, range(5, 10))]
    assert [part.number for part in plan.missing_segments(outbox, base(7), names(*held))] == sent


@pytest.mark.parametrize(
    ("key_id", "index", "writer_index", "shared", "deleted"),
    [
        (KEY, 900, 1000, True, "at once"),  # of the previous term
        (FORMER, 900, 1000 + REVISION_GAP, True, "at once"),
        (KEY, 1001, 1000, False, "never"),  # this leader is behind
        (KEY, 5000, 1000 + REVISION_GAP, True, "later"),  # an older backup was restored
        (FOREIGN, 900, 1000, False, "later"),
        (FOREIGN, 900, 1000, True, "never"),
    ],
)
def test_another_chain_goes_only_if_it_is_replaced(key_id, index, writer_index, shared, deleted):
    other = names(base(0, key_id=key_id, chain=OTHER, index=index), segment(1, key_id=key_id, chain=OTHER, index=index))
    writer = dataclasses.replace(WRITER, index=writer_index)
    assert plan.surplus([*other, segment(1).name], writer, now_ms=LATER_MS, shared=shared) == []
    now, later = (plan.surplus([*other, base(0).name, "x"], writer, now_ms=at, shared=shared) for at in (9, LATER_MS))
    assert (now, later) == {"at once": (other, other), "later": ([], other), "never": ([], [])}[deleted]


@given(st.sets(st.tuples(st.sampled_from([base, segment]), st.integers(1, 6))), st.integers(0, 12))
def test_no_deletion_makes_the_newest_copy_older_even_if_interrupted(files, done):
    held = {make(number).name for make, number in files}
    left = held - set(plan.surplus(held, WRITER, now_ms=0, shared=False)[:done])
    assert [copy.index for copy in parts.copies(left)[:1]] == [copy.index for copy in parts.copies(held)[:1]]
    assert set(plan.surplus(held, WRITER, now_ms=0, shared=False, released=True)) == held
