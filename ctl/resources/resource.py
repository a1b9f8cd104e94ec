"""Defines `Resource`: everything that the generic commands need to know about a resource type."""

import importlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from cloudless.ctl.app import App
from cloudless.ctl.output.formats import plain
from cloudless.ctl.resources.stub import Query as Query
from cloudless.ctl.resources.stub import Stub
from cloudless.ctl.resources.stub import Watch as Watch
from cloudless.errors import InvalidArgument, NotFound
from cloudless.resources import Kind

if TYPE_CHECKING:
    from google.protobuf.message import Message


@dataclass(frozen=True)
class TableContext:
    """Holds the context of a table: the current time, and the state of each node that is `Unreachable` or `Lost`."""

    now_ms: int
    away: Mapping[str, str] = field(default_factory=dict)


Cell = Callable[[Any, TableContext], str]


class Column(NamedTuple):
    header: str
    cell: Cell
    wide: bool = False


@dataclass(frozen=True, eq=False, repr=False)
class Resource:
    """Defines a resource type. An item is one of its protobuf records. `standard` builds this for a registered kind."""

    kind: Kind
    columns: tuple[Column, ...]
    items: Callable[[App, Query], tuple[list[Any], int]]  # all matching items, and the revision to watch from
    get: Callable[[App, str], Any]  # by name; raises NotFound
    name: Callable[[Any], str]  # the part after `TYPE/`
    describe: Callable[[App, Any], Iterator[str]]
    _: KW_ONLY
    namespace: Callable[[Any], str] = field(default=lambda item: "")
    data: Callable[[Any], dict[str, Any]] = plain  # for `-o json`, `yaml` and `jsonpath`
    has_labels: bool = True  # whether `-l` can select items
    unreachable_nodes: Callable[[App, Sequence[Any]], Mapping[str, str]] = field(default=lambda app, items: {})
    subsets: Mapping[str, Resource] = field(default_factory=dict)  # filtered lists, by command-line word
    deleted_word: str = "deleted"
    # None: the type does not support the operation.
    watch: Watch | None = None
    stub: Stub | None = None
    delete: Callable[[App, str, str, bool], None] | None = None  # takes the namespace, the name and `--force`
    to_manifest: Callable[[Any], dict[str, Any]] | None = None  # for `diff`, `edit` and `label`

    @property
    def singular(self) -> str:
        return self.kind.singular

    @property
    def plural(self) -> str:
        return self.kind.plural

    @property
    def short(self) -> tuple[str, ...]:
        return self.kind.aliases

    @property
    def namespaced(self) -> bool:
        return self.kind.namespaced

    def full_name(self, item: Message) -> str:
        return f"{self.singular}/{self.name(item)}"

    def table(
        self, items: Sequence[Any], at: TableContext, *, wide: bool, with_namespace: bool
    ) -> tuple[list[str], list[list[str]]]:
        """Returns the column headers, and a row of cells for each item."""
        columns = [column for column in self.columns if wide or not column.wide]
        if with_namespace and self.namespaced:
            columns.insert(0, Column("NAMESPACE", lambda item, _: self.namespace(item)))
        return [column.header for column in columns], [
            [column.cell(item, at) or "-" for column in columns] for item in items
        ]


def described_in(module: str) -> Callable[[App, object], Iterator[str]]:
    """Returns that module's `describe`, imported on first use: it draws on other types, which a listing does not
    need."""
    return lambda app, item: importlib.import_module(module).describe(app, item)


def default_namespace(app: App, kind: Kind) -> str:
    """Returns the namespace of a resource that is named on the command line; empty if it is fabric-wide."""
    if not kind.namespaced:
        return ""
    return app.explicit_namespace if kind.namespace_optional else app.namespace


def by_prefix(items: Sequence[Message], key: Callable[[Any], str], text: str, kind: str) -> Any:
    """Returns the item with this name, or the only one with this prefix. Raises NotFound, InvalidArgument."""
    exact = [item for item in items if key(item) == text]
    found = exact or [item for item in items if text and key(item).startswith(text)]
    if len(found) == 1:
        return found[0]
    if not found:
        raise NotFound(f"{kind} {text!r} was not found", remedy=f"`cloudlessctl get {kind}s` lists them")
    names = ", ".join(sorted(key(item) for item in found)[:3])
    raise InvalidArgument(f"{text!r} is a prefix of {len(found)} {kind}s: {names}", remedy="give a longer prefix")
