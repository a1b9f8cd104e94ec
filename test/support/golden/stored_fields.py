"""Lists every stored field and enum member with the log schema that it declares or inherits.

    python -m cloudless.testing.golden.stored_fields test/golden/stored-fields.txt

adds the unreleased ones to that file. Run it for a release: fields that are added later then need the next schema.
"""

from __future__ import annotations

import dataclasses
import heapq
import itertools
import sys
import typing
from collections.abc import Iterable, Iterator
from enum import Enum
from pathlib import Path
from typing import Any

import msgspec

from cloudless.coordinator import assembly  # noqa: F401 - imports every subclass of `Stored`
from cloudless.coordinator.fsm import log_entry, snapshot
from cloudless.coordinator.fsm.registry import COMMANDS, TABLES, Step
from cloudless.core.since import Since, member_schema, type_parts
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.workflow.engine.model.graph import Stored


@dataclasses.dataclass(frozen=True, slots=True)
class StoredField:
    owner: type
    name: str
    declared: int  # 0: it has no declaration of its own
    inherited: int  # of the oldest command, table or field that contains its class

    @property
    def schema(self) -> int:
        return max(self.declared, self.inherited)


def inventory() -> dict[str, StoredField]:
    """By `Class.field`. Workflow definitions, graphs and runs, which entries carry as bytes, have a prefix."""
    tables = {table.record: snapshot.log_schema_of(table.since) for table in TABLES}
    log = {log_entry.Entry: 1} | dict.fromkeys(snapshot.RECORDS, 1) | tables
    log |= {cls: declared.since for cls, declared in COMMANDS.items()}
    as_json = set(_subclasses(Stored))
    contained = {part for cls in as_json for _, _, parts in _fields(cls) for part in parts if part is not cls}
    return {
        **walk(log),
        **walk({WorkflowSpec: 16}, prefix="workflow:"),
        **walk(dict.fromkeys(as_json - contained, 16), prefix="json:"),
    }


def walk(roots: dict[type, int], prefix: str = "") -> dict[str, StoredField]:
    """Visits classes oldest first, so that each inherits from its oldest container."""
    order = itertools.count()
    pending = sorted((schema, next(order), cls) for cls, schema in roots.items())
    seen: dict[str, type] = {}
    found = {}
    while pending:
        inherited, _, cls = heapq.heappop(pending)
        if seen.get(cls.__name__) is cls:
            continue
        if seen.setdefault(cls.__name__, cls) is not cls:
            raise TypeError(f"two stored classes are named {cls.__name__}")
        for name, declared, parts in _fields(cls):
            found[f"{prefix}{cls.__name__}.{name}"] = StoredField(cls, name, declared, inherited)
            for part in parts:
                if not (cls in (log_entry.Entry, Step) and part in COMMANDS):  # a command has a schema of its own
                    heapq.heappush(pending, (max(inherited, declared), next(order), part))
    return found


def _fields(cls: Any) -> Iterator[tuple[str, int, list[type]]]:
    if issubclass(cls, Enum):
        yield from ((member.name, member_schema(member), []) for member in cls)
        return
    hints = typing.get_type_hints(cls, include_extras=True)
    names = cls.__struct_fields__ if issubclass(cls, msgspec.Struct) else [f.name for f in dataclasses.fields(cls)]
    for name in names:
        parts = list(type_parts(hints[name]))
        declared = max((part.schema for part in parts if isinstance(part, Since)), default=0)
        yield name, declared, [part for part in parts if _is_record(part)]


def _is_record(part: Any) -> bool:
    return isinstance(part, type) and (dataclasses.is_dataclass(part) or issubclass(part, Enum | Stored))


def _subclasses(cls: type[Stored]) -> Iterator[type]:
    for each in cls.__subclasses__():
        if each.__module__.startswith("cloudless."):
            yield each
            yield from _subclasses(each)


def read_released(path: Path) -> dict[str, int]:
    return {name: int(schema) for schema, name in map(str.split, path.read_text().splitlines())}


def undeclared(fields: dict[str, StoredField], released: dict[str, int]) -> Iterable[str]:
    """The unreleased fields that would be written with a released schema."""
    newest = max(released.values())
    return sorted(name for name, field in fields.items() if name not in released and field.schema <= newest)


def main(path: Path) -> None:
    fields, released = inventory(), read_released(path)
    if missing := list(undeclared(fields, released)):
        raise SystemExit(f"declare the schema of {', '.join(missing)} first")
    with path.open("a") as out:
        out.writelines(f"{fields[name].schema} {name}\n" for name in sorted(fields.keys() - released.keys()))


if __name__ == "__main__":
    main(Path(sys.argv[1]))
