"""Options that several commands share, and completion of resource names, contexts and paths."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated

import typer
from typer.models import TyperPath

from cloudless.ctl.app import App
from cloudless.ctl.cli.typer_internals import CompletionItem, Context, Parameter

COMPLETION_TIMEOUT_MS = 1_000

Output = Annotated[
    str, typer.Option("-o", "--output", metavar="FORMAT", help="table, wide, json, yaml, name or jsonpath=TEMPLATE.")
]
DataOutput = Annotated[str, typer.Option("-o", "--output", metavar="FORMAT", help="table, json or yaml.")]
NoHeaders = Annotated[bool, typer.Option("--no-headers", help="Omit the table header.")]
AllNamespaces = Annotated[bool, typer.Option("-A", "--all-namespaces", help="All namespaces that you can access.")]
Selector = Annotated[
    str, typer.Option("-l", "--selector", metavar="SELECTOR", help="Label selector, such as app=web,tier!=cache.")
]
Container = Annotated[
    str, typer.Option("-c", "--container", metavar="NAME", help="Container name; the first container by default.")
]
IgnoreNotFound = Annotated[bool, typer.Option("--ignore-not-found", help="Succeed if the resource does not exist.")]
EraseData = Annotated[
    bool, typer.Option("--erase-data", help="Go on even if that erases data which is in no persistent volume.")
]
Watch = Annotated[bool, typer.Option("-w", "--watch", help="Watch for changes.")]
Timeout = Annotated[str, typer.Option("--timeout", metavar="DURATION", help="How long to wait.")]


class PathType(TyperPath):
    """The `click_type` of a path that the shell completes. A `str` parameter receives the path exactly as typed."""

    def shell_complete(self, ctx: Context, param: Parameter, incomplete: str) -> list[CompletionItem]:
        return [CompletionItem(incomplete, type="file" if self.file_okay else "dir")]


Manifests = Annotated[
    tuple[str, ...],
    typer.Option(
        "-f",
        "--filename",
        metavar="FILE|DIR|-",
        click_type=PathType(allow_dash=True),
        help="Manifest file, directory or - for stdin; repeatable.",
    ),
]
Recursive = Annotated[bool, typer.Option("-R", "--recursive", help="Read subdirectories too.")]
Profiles = Annotated[
    tuple[str, ...], typer.Option("--profile", metavar="NAME", help="Compose profile to enable, or '*'; repeatable.")
]
EnvFiles = Annotated[
    tuple[str, ...],
    typer.Option(
        "--env-file", metavar="FILE", click_type=PathType(), help="Compose variables, instead of .env; repeatable."
    ),
]
ProjectName = Annotated[
    str, typer.Option("--project-name", metavar="NAME", help="Name of the Compose project, and prefix of its volumes.")
]
ProjectDirectory = Annotated[
    str,
    typer.Option(
        "--project-directory",
        metavar="DIR",
        click_type=PathType(file_okay=False),
        help="Base of a Compose file's relative paths; its directory by default.",
    ),
]


def app_of(ctx: Context) -> App:
    app = ctx.find_object(App) or App()
    every: Context | None = ctx
    while every is not None:
        app.settings.update({name: value for name, value in every.params.items() if name in ("context", "config_file")})
        if every.params.get("namespace"):
            app.settings.update({"namespace": every.params["namespace"]})
        every = every.parent
    app.settings.update({"request_timeout": f"{COMPLETION_TIMEOUT_MS}ms"})
    return app


def names_of(kind: str) -> Callable[[typer.Context, str], list[str]]:
    """Completes names of one kind, and `TYPE/NAME`. An error (no fabric, no permission) yields no candidates."""

    def complete(ctx: typer.Context, incomplete: str) -> list[str]:
        return _typed(ctx, incomplete) if "/" in incomplete else _names(app_of(ctx), kind)

    return complete


def complete_targets(ctx: typer.Context, incomplete: str) -> list[str]:
    """Completes `TYPE NAME...` and `TYPE/NAME` in a command's variadic argument."""
    from cloudless.ctl.resources.kinds import TYPES

    (argument,) = (param.name or "" for param in ctx.command.params if param.nargs == -1)
    given = [word for word in ctx.params.get(argument) or () if word]
    if "/" in incomplete:
        return _typed(ctx, incomplete)
    if given:
        return _names(app_of(ctx), given[0])
    names = [word for kind in TYPES for word in (kind.plural, kind.singular)]
    # An alias is offered only if no name matches, so that `rep` still completes to `replica`.
    if any(name.startswith(incomplete) for name in names):
        return names
    return [alias for kind in TYPES for alias in kind.aliases]


def _typed(ctx: Context, incomplete: str) -> list[str]:
    """Completes the name in `TYPE/NAME`."""
    kind = incomplete.partition("/")[0]
    return [f"{kind}/{found}" for found in _names(app_of(ctx), kind)]


def complete_contexts(ctx: typer.Context) -> list[str]:
    from cloudless.errors import CloudlessError

    try:
        return [context.name for context in app_of(ctx).contexts.contexts]
    except (CloudlessError, OSError):
        return []


def _names(app: App, kind: str) -> list[str]:
    from cloudless.ctl.resources import Query, find
    from cloudless.errors import CloudlessError

    try:
        resource = find(kind)
        items, _ = resource.items(app, Query(namespace=app.namespace))
    except (CloudlessError, OSError):
        return []
    return [resource.name(item) for item in items]
