"""Fast dataclasses for objects that are created many thousand times per second."""

from __future__ import annotations

import dataclasses
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, TypeVar, dataclass_transform

import msgspec

T = TypeVar("T")

_OF_THE_FIRST: Final = frozenset({"__dict__", "__weakref__", "__annotations__"})  # not copied from the original class


@dataclass_transform(frozen_default=True, field_specifiers=(field,))
def quick_frozen(cls: type[T]) -> type[T]:
    """Makes a class like `dataclass(frozen=True, slots=True)`, but three to five times faster to create, compare and
    copy.

    The class is a `msgspec.Struct`, which does this in C; `dataclasses.fields`, `replace` and `asdict` still accept it.
    The garbage collector does not track its instances. They are immutable, so they cannot be part of a cycle unless
    they hold a mutable object that refers back to them.
    """
    cls.__doc__ = cls.__doc__ or cls.__name__  # otherwise `dataclass` spends most of its time deriving a docstring
    described: Any = dataclass(init=False, repr=False, eq=False, match_args=False)(cls)
    fields = dataclasses.fields(described)
    namespace = {name: value for name, value in vars(cls).items() if name not in _OF_THE_FIRST}
    for member in fields:
        if member.default_factory is not dataclasses.MISSING:
            namespace[member.name] = msgspec.field(default_factory=member.default_factory)
        elif member.default is not dataclasses.MISSING:
            namespace[member.name] = msgspec.field(default=member.default)
    if not all(member.compare for member in fields):
        namespace |= _comparisons([member.name for member in fields if member.compare])
    bases = (msgspec.Struct, *(base for base in cls.__bases__ if base is not object))
    # The struct uses the annotations only for the field names.
    namespace["__annotations__"] = dict.fromkeys((member.name for member in fields), Any)
    metaclass: Any = type(msgspec.Struct)
    made = metaclass(cls.__name__, bases, namespace, frozen=True, gc=False)
    made.__annotations__, made.__qualname__ = cls.__annotations__, cls.__qualname__
    return made  # type: ignore[no-any-return]


if TYPE_CHECKING:

    def replace(value: T, /, **changes: object) -> T:
        """Returns a copy with some fields changed. Only for `quick_frozen` classes; for others, see
        `core.replacing`."""
else:
    replace = msgspec.structs.replace


def _comparisons(names: list[str]) -> dict[str, object]:
    """Returns `__eq__` and `__hash__` methods that consider only these fields."""

    def values(one: Any) -> tuple[Any, ...]:
        return tuple([getattr(one, name) for name in names])

    def equal(self: object, other: object) -> object:
        return values(self) == values(other) if type(other) is type(self) else NotImplemented

    return {"__eq__": equal, "__hash__": lambda self: hash(values(self))}
