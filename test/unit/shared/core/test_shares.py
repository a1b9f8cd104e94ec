"""The division of a pool among namespaces."""

from hypothesis import given
from hypothesis import strategies as st

from cloudless.core import shares


def test_each_namespace_gets_most_of_the_remaining_pool():
    held = []
    for _ in range(4):
        held.append(shares.room(1024, used=sum(held), own=0))
    assert held == [768, 192, 48, 12]
    assert shares.room(1024, used=768, own=768) == 0


@given(st.integers(1, 200), st.integers(0, 250))
def test_share_is_independent_of_request_size_and_never_exceeds_the_pool(pool, others):
    own = 0
    while shares.room(pool, used=others + own, own=own):
        own += 1
    assert own == shares.room(pool, used=others, own=0) <= max(0, pool - others)
    assert (own > 0) == (others < pool)


def test_namespaces_alternate_in_a_queue():
    queue = shares.FairQueue()
    for item in ("a1", "a2", "a3", "a1", "b1", "c1", "b2"):
        queue.add(item[0], item)
    queue.discard("c", "c1")
    assert [queue.pop() for _ in range(5)] == ["a1", "b1", "a2", "b2", "a3"]
    assert not queue
