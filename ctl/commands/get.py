"""Implements `get`, which lists or watches resources in any output format."""

from dataclasses import replace
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import Command, command, with_examples
from cloudless.ctl.client import watch as watching
from cloudless.ctl.output import formats, table
from cloudless.ctl.resources import Query, Resource, TableContext, kinds
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.targets import targets

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.api.v1 import control_pb2

_TABLES: Final = ("table", "wide")
_ALL: Final = "all"


def _help() -> str:
    """Returns the help text of `get`, with the resource types and examples."""
    types = (kind.plural + (f" ({', '.join(kind.aliases)})" if kind.aliases else "") for kind in kinds.TYPES)
    return f"""List resources, or show them by name.

Types: {", ".join(types)}. `jobs` and `crons` list the workloads of that type. `{_ALL}` lists
{", ".join(kind.plural for kind in kinds.ALL)}.

\b
cloudlessctl get all
cloudlessctl get workloads -A
cloudlessctl get problems -A -o wide
cloudlessctl get replicas -l app=web -o wide
cloudlessctl get workload/web -o jsonpath='{{.status.ready}}'
"""


def _complete(ctx: typer.Context, incomplete: str) -> list[str]:
    return [*options.complete_targets(ctx, incomplete), *([] if any(ctx.params.get("what") or ()) else [_ALL])]


def show(
    app: App,
    what: Annotated[
        tuple[str, ...],
        typer.Argument(metavar="TYPE [NAME...] | TYPE/NAME...", autocompletion=_complete),
    ],
    *,
    format: options.Output = "table",
    selector: options.Selector = "",
    all_namespaces: options.AllNamespaces = False,
    no_headers: options.NoHeaders = False,
    sort_by: Annotated[
        str, typer.Option("--sort-by", metavar="PATH", help="Sort by a field, as in {.status.phase}.")
    ] = "",
    watch: options.Watch = False,
) -> None:
    if len(what) == 1 and "/" not in what[0]:
        _show_types(
            app, what[0].split(","), selector, all_namespaces, watch,
            format=format, no_headers=no_headers, sort_by=sort_by,
        )  # fmt: skip
        return
    if watch:
        raise usage("-w watches a whole type", "give the type alone")
    if selector or all_namespaces:
        raise usage("-l and -A cannot be combined with a name", "leave out the flag or the name")
    found: list[tuple[Resource, Any]] = []
    for kind, name in targets(what):
        resource = resources.find(kind)
        found.append((resource, resource.get(app, name)))
    shown: list[tuple[Resource, Any]] = []
    for resource in dict.fromkeys(resource for resource, _ in found):
        items = _sorted(app, resource, [item for owner, item in found if owner is resource], sort_by)
        if format in _TABLES:
            if shown:
                app.print()
            _table(app, resource, items, format=format, no_headers=no_headers, query=Query())
        shown += [(resource, item) for item in items]
    if format not in _TABLES:
        _data(app, format, shown, single=len(found) == 1)


get = command("get", help=_help())(show)


def show_items(app: App, resource: Resource, items: list[Any], query: Query, *, format: str, no_headers: bool) -> None:
    """Prints items that the caller has selected from a query's result, as `show` would."""
    if format in _TABLES:
        _table(app, resource, items, format=format, no_headers=no_headers, query=query)
    else:
        _data(app, format, [(resource, item) for item in items], single=False)


def _show_types(
    app: App,
    types: list[str],
    selector: str,
    all_namespaces: bool,
    watch: bool,
    *,
    format: str,
    no_headers: bool,
    sort_by: str,
) -> None:
    """Lists several types: one table each, or a single list for the data formats."""
    mixed = _ALL in map(str.lower, types)
    if watch and (mixed or len(types) > 1):
        raise usage("-w watches one type", "give a single type")
    listed = [resource for word in types for resource in _types_of(word)]
    shown: list[tuple[Resource, Any]] = []
    for resource in dict.fromkeys(listed) if mixed else listed:
        query = Query("" if all_namespaces or not resource.namespaced else app.namespace, all_namespaces, selector)
        _check_query(resource, query)
        items, revision = resource.items(app, query)
        items = _sorted(app, resource, items, sort_by)
        if format in _TABLES and (items or not mixed):
            if shown and items:
                app.print()
            shown_as = _with_full_names(resource) if mixed else resource
            _table(app, shown_as, items, format=format, no_headers=no_headers, query=query)
        shown += [(resource, item) for item in items]
    if mixed and format in ("json", "yaml"):
        values = [{"kind": resource.kind.name, **resource.data(item)} for resource, item in shown]
        formats.print_data(app, format, {"apiVersion": "v1", "kind": "List", "items": values})
    elif format not in _TABLES:
        _data(app, format, shown, single=False)
    elif mixed and not shown:
        app.note("no resources" + ("" if all_namespaces else f" in namespace {app.namespace}"))
    if watch:
        _watch(app, resource, query, items, revision, format)


def _types_of(word: str) -> list[Resource]:
    return list(map(resources.load, kinds.ALL)) if word.lower() == _ALL else [resources.find_many(word)]


def _with_full_names(resource: Resource) -> Resource:
    """Returns the resource type with `TYPE/NAME` in its NAME column."""
    name = Column("NAME", lambda item, _: resource.full_name(item))
    return replace(resource, columns=tuple(name if col.header == name.header else col for col in resource.columns))


def lister(what: str) -> Command:
    """Builds the command `NOUN list` for a namespaced kind."""

    @command("list", help=with_examples(f"List {what}.", f"{resources.find(what).singular} list -A"))
    def list_(
        app: App,
        *,
        format: options.Output = "table",
        selector: options.Selector = "",
        all_namespaces: options.AllNamespaces = False,
        no_headers: options.NoHeaders = False,
        watch: options.Watch = False,
    ) -> None:
        show(
            app,
            (what,),
            format=format,
            selector=selector,
            all_namespaces=all_namespaces,
            no_headers=no_headers,
            watch=watch,
        )

    return list_


def _check_query(resource: Resource, query: Query) -> None:
    """Raises an error if the label selector is invalid or the resource type has no labels."""
    if query.selector:
        from cloudless.core.syntax import selectors

        selectors.parse(query.selector)
        if not resource.has_labels:
            raise usage(f"{resource.plural} have no labels to select by", "leave out -l")


def _data(app: App, format: str, items: list[tuple[Resource, Any]], *, single: bool) -> None:
    """Prints items of mixed types in a data format such as JSON or YAML."""
    formats.show_data(
        app,
        format,
        items,
        single=single,
        data=lambda pair: pair[0].data(pair[1]),
        name=lambda pair: pair[0].full_name(pair[1]),
    )


def _table(app: App, resource: Resource, items: list[Message], *, format: str, no_headers: bool, query: Query) -> None:
    """Prints the items as a table, or a note if there are none."""
    if not items:
        where = f" in namespace {query.namespace}" if query.namespace else ""
        app.note(f"no {resource.plural}{where}")
        return
    away = resource.unreachable_nodes(app, items)
    moment = TableContext(app.clock.now_ms(), away)
    header, rows = resource.table(items, moment, wide=format == "wide", with_namespace=query.all_namespaces)
    table.show(app, header, rows, show_header=not no_headers)


def _sorted(app: App, resource: Resource, items: list[Message], path: str) -> list[Message]:
    """Sorts the items by the value at a JSONPath, numbers before text. Warns if no item has it."""
    if not path:
        return items
    from cloudless.ctl.output import jsonpath

    def key(text: str) -> tuple[int, float, str]:
        """Returns a sort key that orders numbers numerically, before all other text."""
        try:
            return (0, float(text), "")
        except ValueError:
            return (1, 0.0, text)

    texts = [jsonpath.render(path, resource.data(item)) for item in items]
    if items and not any(texts):
        app.note(f"warning: not sorted, because no {resource.singular} has {path}; `-o json` shows their fields")
    return [item for _, item in sorted(zip(map(key, texts), items, strict=True), key=lambda pair: pair[0])]


def _watch(
    app: App, resource: Resource, query: Query, items: list[control_pb2.NodeView], revision: int, format: str
) -> None:
    """Prints a line or document for each change, until interrupted."""
    app.flush_lines()
    if resource.kind is kinds.EVENT:
        from cloudless.ctl.commands.events import watch_events

        watch_events(app, query, revision, shown=items, format=format)
        return

    def table_of(found: list[control_pb2.NodeView]) -> tuple[list[str], list[list[str]]]:
        # A replica that just changed has just been reported, so its node is reachable.
        moment = TableContext(app.clock.now_ms())
        return resource.table(found, moment, wide=format == "wide", with_namespace=query.all_namespaces)

    widths = table.columns(*table_of(items))

    def show(item: Any) -> None:
        if format in _TABLES:
            app.print(table.row(table_of([item])[1][0], widths))
        else:
            formats.print_change(app, format, item, data=resource.data, name=resource.full_name)

    if resource.kind is kinds.RUN:
        from cloudless.ctl.resources.run.resource import changed

        for run in changed(app, query, items):
            show(run)
    if (spec := resource.watch) is None:
        raise usage(f"{resource.plural} cannot be watched", "leave out -w")
    for message in watching.follow(
        app.client, spec.method, lambda from_: spec.request(query, from_), from_revision=revision
    ):
        if message.HasField(spec.item):
            show(getattr(message, spec.item))
        elif spec.deleted(message) and format in _TABLES:
            app.print(f"{resource.singular}/{spec.deleted(message)} is gone")
