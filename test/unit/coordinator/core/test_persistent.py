"""The persistent map behaves as a dict that is copied before each change."""

import copy
from collections.abc import Mapping

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.coordinator.core.persistent import Map

KEYS = st.sampled_from(["a", "b", "c", ("shop", "web"), ("shop", "db"), -1, -2])  # hash(-1) == hash(-2)
STEPS = st.lists(st.tuples(st.booleans(), KEYS, st.none() | st.integers(0, 2)), max_size=20)


@given(steps=STEPS)
def test_every_version_keeps_its_content(steps):
    versions = [(Map(), {})]
    batch = Map[object, object]().mutate()
    for removes, key, value in steps:
        held, expected = versions[-1]
        if not removes:
            versions.append((held.set(key, value), {**expected, key: value}))
            batch[key] = value
        elif key in expected:
            versions.append((held.delete(key), {k: v for k, v in expected.items() if k != key}))
            del batch[key]
        else:
            for refused in (held.delete, held.__getitem__, batch.__delitem__):
                with pytest.raises(KeyError):
                    refused(key)
            assert (key in held, held.get(key), held.get(key, 7)) == (False, None, 7)
    assert batch.finish() == versions[-1][0]
    for held, expected in versions:
        assert dict(held.items()) == dict(held) == dict(zip(held, held.values(), strict=True)) == expected
        assert (len(held), len(held.values()), bool(held)) == (len(expected), len(expected), bool(expected))
        assert hash(held) == hash(Map(expected))
        assert [held == other for other, _ in versions] == [expected == other for _, other in versions]


def test_an_absent_key_differs_from_one_whose_value_is_none():
    assert Map({"a": None}) != Map({"b": None})


def test_a_write_that_changes_nothing_returns_the_same_map():
    held = Map({"a": (value := object())})
    assert held.set("a", value) is held


def test_it_is_a_mapping_that_can_be_copied_and_updated():
    held = Map([("a", [1])])
    assert isinstance(held, Mapping)
    assert copy.deepcopy(held) == held
    assert dict(held.update({"b": [2]})) == {"a": [1], "b": [2]}
