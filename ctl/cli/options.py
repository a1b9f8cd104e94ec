"""Defines the options that several commands share, and completes resource names, contexts and paths."""

from collections.abc import Callable
from typing import Annotated, Any, Literal

import typer
from typer.models import TyperPath

from cloudless.ctl.app import App
from cloudless.ctl.cli.typer_internals import CompletionItem, Context, Parameter
from cloudless.ctl.output import formats

COMPLETION_TIMEOUT_MS = 1_000


def output(*choices: str) -> object:
    """Returns the `-o` option of a command with these formats. It rejects others before the command runs."""

    def check(text: str) -> str:
        return formats.check_choice(text, choices)

    return typer.Option("-o", "--output", metavar="FORMAT", help=f"{formats.either(choices)}.", callback=check)


def label(noun: str) -> Any:
    """Returns the repeatable `--label` option for a kind of resource."""
    return typer.Option("--label", metavar="KEY=VALUE", help=f"Label of the {noun}; repeatable.")


def node(flag: str, help: str) -> Any:
    """Returns an option that takes a node's name, with completion."""
    return typer.Option(flag, metavar="NODE", autocompletion=names_of("node"), help=help)


def path(*flags: str, help: str, metavar: str = "FILE", **kinds: bool) -> Any:
    """Returns an option whose value the shell completes as a path. `kinds` are the switches of `PathType`."""
    return typer.Option(*flags, metavar=metavar, click_type=PathType(**kinds), help=help)  # type: ignore[arg-type]


def directory(flag: str, help: str, *, readable: bool = True) -> Any:
    """Returns a directory option. Without `readable`, the command itself reports a missing permission, with a hint."""
    return path(flag, metavar="DIR", file_okay=False, readable=readable, help=help)


def manifests(help: str) -> Any:
    """Returns the `-f` option, which takes a file, a directory or `-`."""
    return path("-f", "--filename", metavar="FILE|DIR|-", allow_dash=True, help=help)


def number(flag: str, help: str, *, metavar: str = "N", max: int | None = 2**62) -> Any:
    """Returns a non-negative integer option whose default, 0, means that it is not given."""
    return typer.Option(flag, metavar=metavar, min=0, max=max, show_default=False, help=help)


_FORMATS = "table, wide, json, yaml, name or jsonpath=TEMPLATE."
Output = Annotated[str, typer.Option("-o", "--output", metavar="FORMAT", help=_FORMATS, callback=formats.check)]
DataOutput = Annotated[str, output(*formats.DATA_FORMATS)]
Overwrite = Annotated[bool, typer.Option("--force", help="Overwrite the file.")]
NoHeaders = Annotated[bool, typer.Option("--no-headers", help="Omit the table header.")]
AllNamespaces = Annotated[bool, typer.Option("-A", "--all-namespaces", help="All namespaces that you can access.")]
Selector = Annotated[
    str, typer.Option("-l", "--selector", metavar="SELECTOR", help="Label selector, such as app=web,tier!=cache.")
]
Container = Annotated[
    str, typer.Option("-c", "--container", metavar="NAME", help="Container name; the first container by default.")
]
IgnoreNotFound = Annotated[bool, typer.Option("--ignore-not-found", help="Succeed if the resource does not exist.")]
At = Annotated[
    str, typer.Option("--at", metavar="TIME", help="The newest up to this time, such as 'yesterday 18:00' or 3h.")
]
EraseData = Annotated[
    bool, typer.Option("--erase-data", help="Proceed even if data is erased, or is no longer used where it was.")
]
KeepFailed = Annotated[
    bool, typer.Option("--keep-failed", help="Keep an app's new revision if it fails, for example to debug it.")
]
AllowWider = Annotated[
    bool, typer.Option("--allow-wider", help="Proceed even if a side effect lets more clients reach a route or port.")
]
ImportData = Annotated[
    bool | None,
    typer.Option(
        "--import-data/--no-import-data",
        show_default=False,
        help="Whether new volumes get the data that a Compose project has on this machine, in directories and Docker "
        "volumes.",
    ),
]
RegistryAuth = Annotated[
    bool | None,
    typer.Option(
        "--with-registry-auth/--no-registry-auth",
        show_default=False,
        help="Whether the fabric gets and keeps your Docker logins for the registries of a Compose project's images.",
    ),
]
ReadWith = Annotated[
    Literal["docker", "sudo"] | None,
    typer.Option("--read-with", help="Read a data directory with this command, if you cannot read it yourself."),
]
Watch = Annotated[bool, typer.Option("-w", "--watch", help="Watch for changes.")]
Timeout = Annotated[str, typer.Option("--timeout", metavar="DURATION", help="How long to wait.")]


class PathType(TyperPath):
    """Is the `click_type` of a path that the shell completes. A `str` parameter receives the path exactly as typed."""

    def shell_complete(self, ctx: Context, param: Parameter, incomplete: str) -> list[CompletionItem]:
        return [CompletionItem(incomplete, type="file" if self.file_okay else "dir")]


Manifests = Annotated[tuple[str, ...], manifests("Manifest file, directory or - for stdin; repeatable.")]
Recursive = Annotated[bool, typer.Option("-R", "--recursive", help="Read subdirectories too.")]
Profiles = Annotated[
    tuple[str, ...], typer.Option("--profile", metavar="NAME", help="Compose profile to enable, or '*'; repeatable.")
]
EnvFiles = Annotated[tuple[str, ...], path("--env-file", help="Compose variables, instead of .env; repeatable.")]
ProjectName = Annotated[
    str, typer.Option("--project-name", metavar="NAME", help="Name of the Compose project, and prefix of its volumes.")
]
ProjectDirectory = Annotated[
    str, directory("--project-directory", "Base of a Compose file's relative paths; its directory by default.")
]


def app_of(ctx: Context) -> App:
    """Returns the App for a completion, with the command line's context and namespace, and a short timeout."""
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
    """Returns a completer for names of one kind, and `TYPE/NAME`. An error (no fabric, no permission) yields none."""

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
    return [f"{kind}/{name}" for name in _names(app_of(ctx), kind)]


def complete_contexts(ctx: typer.Context) -> list[str]:
    """Returns the names of all contexts, or an empty list if their file cannot be read."""
    from cloudless.errors import CloudlessError

    try:
        return [context.name for context in app_of(ctx).contexts.contexts]
    except CloudlessError, OSError:
        return []


def _names(app: App, kind: str) -> list[str]:
    """Returns the names of the namespace's resources of one kind; none after an error."""
    from cloudless.ctl.resources import Query, find
    from cloudless.errors import CloudlessError

    try:
        resource = find(kind)
        items, _ = resource.items(app, Query(namespace=app.namespace))
    except CloudlessError, OSError:
        return []
    return [resource.name(item) for item in items]


def _complete_in_group(ctx: typer.Context, incomplete: str) -> list[str]:
    """Completes the names in `KIND VERB NAME...`."""
    assert ctx.parent is not None
    return names_of(ctx.parent.command.name or "")(ctx, incomplete)


GroupNames = Annotated[tuple[str, ...], typer.Argument(metavar="NAME...", autocompletion=_complete_in_group)]
Node = Annotated[str, typer.Argument(metavar="NODE", autocompletion=names_of("node"))]
