"""A bounded cache with one result for each object."""

from cloudless.core.remembered import KEPT, remembered


class Thing:
    """An object that compares equal to every other."""

    def __eq__(self, other):
        return True

    __hash__ = None


def test_each_object_is_computed_once():
    asked = []
    answers = remembered(lambda thing: asked.append(thing) or len(asked))
    first, second = Thing(), Thing()
    assert [answers(first), answers(second), answers(first), answers(second)] == [1, 2, 1, 2]


def test_freed_objects_leave_no_stale_results():
    """A new object may reuse the id of a freed one."""
    answers = remembered(lambda number: number[0])
    assert [answers([number]) for number in range(5 * KEPT)] == list(range(5 * KEPT))


def test_cache_size_is_bounded():
    asked = []
    answers = remembered(lambda thing: asked.append(thing))
    things = [Thing() for _ in range(KEPT + 1)]
    for thing in (*things, things[0]):
        answers(thing)
    assert len(asked) == KEPT + 2
