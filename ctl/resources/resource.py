"""What all kinds share: how a kind is described, and what lists, tables and watches of it are asked with."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import plain
from cloudless.errors import InvalidArgument, NotFound


@dataclass(frozen=True)
class Moment:
    """What a table is made with beside its items: the wall clock, and the nodes that are out of reach, each with its
    state (`Unreachable`, `Lost`)."""

    now_ms: int
    away: Mapping[str, str] = field(default_factory=dict)


Cell = Callable[[Any, Moment], str]


@dataclass(frozen=True)
class Column:
    header: str
    cell: Cell
    wide: bool = False


@dataclass(frozen=True)
class Query:
    """What a list asks for. `namespace` is empty with `all_namespaces`."""

    namespace: str = ""
    all_namespaces: bool = False
    selector: str = ""

    def options(self) -> Any:
        return control_pb2.ListOptions(
            namespace=self.namespace, all_namespaces=self.all_namespaces, label_selector=self.selector
        )


@dataclass(frozen=True)
class Watch:
    """How a kind is watched: the call, its request for a query and a revision, its item, the key of what is gone."""

    service: str
    method: str
    request: Callable[[Query, int], Any]
    item: str
    deleted: Callable[[Any], str]


@dataclass(frozen=True)
class Resource:
    """A kind of thing. `items` gives them all and the revision to watch from; `get` finds one by name, raising
    NotFound; `name` is what follows `TYPE/`."""

    singular: str
    plural: str
    short: tuple[str, ...]
    namespaced: bool
    columns: tuple[Column, ...]
    items: Callable[[App, Query], tuple[list[Any], int]]
    get: Callable[[App, str], Any]
    name: Callable[[Any], str]
    namespace: Callable[[Any], str] = field(default=lambda item: "")
    data: Callable[[Any], dict[str, Any]] = plain
    watch: Watch | None = None

    def full_name(self, item: Any) -> str:
        return f"{self.singular}/{self.name(item)}"

    def table(
        self, items: Sequence[Any], at: Moment, *, wide: bool, with_namespace: bool
    ) -> tuple[list[str], list[list[str]]]:
        """Header and rows."""
        columns = [column for column in self.columns if wide or not column.wide]
        if with_namespace and self.namespaced:
            columns.insert(0, Column("NAMESPACE", lambda item, _: self.namespace(item)))
        return [c.header for c in columns], [[c.cell(item, at) or "-" for c in columns] for item in items]


def by_prefix(items: Sequence[Any], key: Callable[[Any], str], text: str, kind: str) -> Any:
    """The item of this name, or the only one whose name starts so. Raises NotFound, InvalidArgument."""
    exact = [item for item in items if key(item) == text]
    found = exact or [item for item in items if text and key(item).startswith(text)]
    if len(found) == 1:
        return found[0]
    if not found:
        raise NotFound(f"{kind} {text!r} was not found", remedy=f"`cloudlessctl get {kind}s` lists them")
    names = ", ".join(sorted(key(item) for item in found)[:3])
    raise InvalidArgument(f"{text!r} is a prefix of {len(found)} {kind}s: {names}", remedy="give more of it")
