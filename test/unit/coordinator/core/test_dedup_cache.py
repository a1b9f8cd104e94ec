"""The request deduplication cache and its bounded log: each version is immutable."""

from __future__ import annotations

import random

from hypothesis import given
from hypothesis import strategies as st

from cloudless.coordinator.core import bounded_log
from cloudless.coordinator.core import dedup_cache as module
from cloudless.coordinator.core.bounded_log import BoundedLog
from cloudless.coordinator.core.dedup_cache import DedupCache
from cloudless.coordinator.core.outcome import RememberedResult


@given(st.integers(1, 12), st.integers(0, 2**32))
def test_cache_versions_are_unaffected_by_later_extensions(limit: int, seed: int) -> None:
    """Compares with plain dictionaries. The parts are small so that they are often created and dropped, and request ids
    recur."""
    rng = random.Random(seed)
    with_small = (bounded_log._PART, module._KNOWN)
    bounded_log._PART, module._KNOWN = 3, 4  # type: ignore[misc]
    try:
        versions: list[tuple[DedupCache, dict[str, RememberedResult]]] = [(DedupCache(BoundedLog(limit)), {})]
        index = 0
        for _ in range(60):
            before, model = versions[-1] if rng.random() < 0.8 else rng.choice(versions)
            index += 1
            new = []
            for request_id in rng.sample([f"r{n}" for n in range(3 * limit)], rng.choice((1, 1, 1, 2, 3))):
                if request_id not in model:
                    new.append(RememberedResult(request_id, index))
                    index += 1
            after = {**model, **{answer.request_id: answer for answer in new}}
            versions.append((before.extended(new), dict(list(after.items())[-limit:])))
        for found, model in versions:
            assert list(found) == list(model)
            assert len(found) == len(model)
            for request_id in (f"r{n}" for n in range(3 * limit)):
                assert found.get(request_id) is model.get(request_id)
                assert (request_id in found) is (request_id in model)
    finally:
        bounded_log._PART, module._KNOWN = with_small  # type: ignore[misc]


@given(st.integers(1, 9), st.integers(0, 2**32))
def test_bounded_log_versions_are_unaffected_by_later_extensions(limit: int, seed: int) -> None:
    rng = random.Random(seed)
    versions: list[tuple[BoundedLog[int], list[int]]] = [(BoundedLog(limit), [])]
    for number in range(60):
        before, model = versions[-1] if rng.random() < 0.7 else rng.choice(versions)
        new = [number] * rng.randrange(4)
        versions.append((before.extended(new), [*model, *new][-limit:]))
    for log, model in versions:
        assert list(log) == model
        assert list(log.newest_first()) == model[::-1]
        assert log == BoundedLog(limit).extended(model)
