"""The ring of changes is bounded by what its batches hold."""

import pytest

from cloudless.coordinator.core.outcome import ApplyResult, Change
from cloudless.coordinator.fsm.machine import Applied
from cloudless.coordinator.store.watch import Feed
from cloudless.errors import Compacted


def fill(feed, changes):
    for index in range(1, 1025):
        feed.add(index, Applied("state", ApplyResult(), (Change("node", "a"),) * changes))
    return feed


def test_large_batches_are_dropped_sooner_than_small_ones():
    assert fill(Feed(0), 1).watch(0).ready().index == 1
    feed = fill(Feed(0), 100)
    assert feed.watch(700).ready().index == 701
    with pytest.raises(Compacted):
        feed.watch(600)


def test_an_open_watch_misses_no_large_batch():
    feed = Feed(0)
    watch = feed.watch(0)
    fill(feed, 100)
    assert [batch.index for batch in iter(watch.ready, None)] == list(range(1, 1025))
