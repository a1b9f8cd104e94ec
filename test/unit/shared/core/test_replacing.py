"""`replace` behaves like `dataclasses.replace` on every class of the model, including its errors."""

import dataclasses

import pytest

from cloudless.coordinator.core import commands, outcome
from cloudless.coordinator.core.dedup_cache import DedupCache
from cloudless.coordinator.core.state import State
from cloudless.core import model, spec
from cloudless.core.replacing import replace

CLASSES = sorted(
    {
        cls
        for module in (model, spec, outcome, commands)
        for cls in vars(module).values()
        if isinstance(cls, type) and dataclasses.is_dataclass(cls)
    }
    | {State, DedupCache},
    key=lambda cls: cls.__qualname__,
)


def instance(cls):
    """An instance with a distinct value in each field."""
    return cls(**{field.name: f"old {field.name}" for field in dataclasses.fields(cls)})


@pytest.mark.parametrize("cls", CLASSES, ids=lambda cls: cls.__qualname__)
def test_every_field_of_every_class_is_kept_or_changed(cls):
    value = instance(cls)
    assert replace(value) == value
    assert type(replace(value)) is cls
    for field in dataclasses.fields(cls):
        changed = replace(value, **{field.name: "new"})
        assert changed == dataclasses.replace(value, **{field.name: "new"})
        assert getattr(value, field.name) == f"old {field.name}"


@dataclasses.dataclass(frozen=True, slots=True)
class Named:
    value: int = 0
    made: str = "x"
    KEEP: int = 1


@dataclasses.dataclass(frozen=True, slots=True)
class Checked:
    low: int = 0

    def __post_init__(self):
        if self.low < 0:
            raise ValueError("low")


@dataclasses.dataclass(frozen=True, slots=True)
class Derived(Checked):
    high: int = 1


@dataclasses.dataclass
class Plain:
    a: int = 1


@dataclasses.dataclass(frozen=True, slots=True)
class Empty:
    pass


def test_replace_works_for_any_field_name_and_class_kind():
    assert replace(Plain(), a=2) == Plain(2)
    assert replace(Empty()) == Empty()
    assert replace(Derived(), high=3) == Derived(0, 3)
    with pytest.raises(ValueError, match="low"):
        replace(Checked(), low=-1)
    for value in (Plain(), Checked(), Empty(), spec.Metadata()):
        with pytest.raises(TypeError):
            replace(value, nonsense=1)
    with pytest.raises(TypeError):
        replace(3, nonsense=1)


def test_field_names_do_not_collide_with_generated_code():
    assert replace(Named(), value=1) == Named(1)
    assert replace(Named(), made="y", KEEP=2) == Named(0, "y", 2)
