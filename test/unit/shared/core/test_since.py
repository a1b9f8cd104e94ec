from enum import StrEnum
from typing import Annotated

import pytest

from cloudless.core import spec as s
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since, members_since, schema_used
from cloudless.core.spec_schema import spec_schema_of


@members_since(18, "NEW")
class Colour(StrEnum):
    OLD = "old"
    NEW = "new"


@quick_frozen
class Leaf:
    name: str = ""
    count: Annotated[int | None, Since(17)] = None
    colour: Colour | None = None


@quick_frozen
class Tree:
    leaf: Leaf | None = None
    branches: "tuple[Tree, ...]" = ()
    flag: Annotated[bool, Since(15)] = False


@pytest.mark.parametrize(
    ("value", "schema"),
    [
        (Tree(), 0),
        (Tree(Leaf("a", colour=Colour.OLD)), 0),
        (Tree(flag=True), 15),
        (Tree(Leaf(count=0), flag=True), 17),
        (Tree(branches=(Tree(), Tree(branches=(Tree(Leaf(count=1)),)))), 17),
        (Tree(Leaf(count=1, colour=Colour.NEW)), 18),
    ],
)
def test_a_value_uses_the_newest_schema_of_the_fields_that_it_sets(value, schema):
    assert schema_used(value) == schema
    assert schema_used(value, 17) == (schema if schema > 17 else 0)


@pytest.mark.parametrize(
    ("spec", "schema"),
    [
        (s.WorkloadSpec(containers=(s.Container(),)), 0),
        (s.WorkloadSpec(containers=(s.Container(security_context=s.SecurityContext(fs_group=0)),)), 14),
        (s.WorkloadSpec(volumes=(s.Volume(ephemeral=s.EphemeralVolume(memory=True)),)), 14),
        (s.WorkloadSpec(hostname="a", rollout=s.Rollout(restart_on_secret_change=True)), 15),
        (s.WorkloadSpec(bucket=s.BucketUse()), 16),
    ],
)
def test_schema_of_a_workload_spec(spec, schema):
    assert spec_schema_of(spec) == schema


def test_a_recurring_value_is_visited_once_for_each_bound():
    compared = []

    class Counted(int):
        def __ne__(self, other):
            compared.append(other)
            return True

    spec = s.WorkloadSpec(containers=(s.Container(security_context=s.SecurityContext(fs_group=Counted())),))
    assert [schema_used((spec,), above) for above in (0, 14, 0, 14)] == [14, 0, 14, 0]
    assert len(compared) == 1
