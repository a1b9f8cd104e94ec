"""Finds the fields of a workload that a runtime refuses, according to `cloudless.core.declarations`."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence
from functools import cache
from typing import TYPE_CHECKING, Final

from cloudless.core.fields import manifest_key
from cloudless.core.spec import Container, SecurityContext
from cloudless.core.violations import Violation

if TYPE_CHECKING:
    from cloudless.core.declarations.support import Refused

# The container's field that names a program without an image, its runtime, and its name in messages.
_WITHOUT_IMAGE: Final = (("process", "process", "a process"), ("module", "wasm", "a module"))


def runtime_violations(part: object, path: str, containers: Sequence[Container]) -> Iterator[Violation]:
    """Yields a violation for each field of `part` that the process or the module of one of `containers` refuses."""
    reported: set[str] = set()
    for source, runtime, noun in _WITHOUT_IMAGE:
        if not any(getattr(container, source) for container in containers):
            continue
        for place, refusal in refusals(part, runtime, path):
            if place not in reported:
                reported.add(place)
                key = place.removesuffix(refusal.below).rpartition(".")[2]
                yield Violation(place, refusal.message.format(runtime=noun, key=key), refusal.remedy)


def refusals(part: object, runtime: str, path: str = "") -> Iterator[tuple[str, Refused]]:
    """Yields the path and the declaration of each refused field of `part`, and of the objects within it.

    It skips nested containers and security contexts, which the caller passes separately.
    """
    cls: type = type(part)
    for attribute, key, declared in _refusals_by_field(cls, runtime):
        value, place = getattr(part, attribute), f"{path}.{key}"
        yield from ((place + refusal.below, refusal) for refusal in declared if refusal.when(value))
        if isinstance(value, tuple):
            nested = [(f"{place}[{index}]", item) for index, item in enumerate(value)]
        else:
            nested = [(place, value)]
        for inner_place, inner in nested:
            if not isinstance(inner, Container | SecurityContext):
                yield from refusals(inner, runtime, inner_place)


@cache
def _refusals_by_field(cls: type, runtime: str) -> list[tuple[str, str, list[Refused]]]:
    """Returns the attribute, the manifest's key and the refusals of each field of `cls` that has decisions."""
    from cloudless.core.declarations import WORKLOAD_FIELDS
    from cloudless.core.declarations.support import Refused, RuntimeField

    found = []
    for field in dataclasses.fields(cls) if cls in WORKLOAD_FIELDS else ():
        declared = WORKLOAD_FIELDS[cls][field.name]
        if isinstance(declared, RuntimeField):
            decision = getattr(declared.runtimes, runtime)
            decisions = decision if isinstance(decision, list) else [decision]
            refused = [decision for decision in decisions if isinstance(decision, Refused)]
            found.append((field.name, manifest_key(field), refused))
    return found
