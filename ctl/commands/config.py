"""Implements `config`, which manages the contexts file with the addresses and credentials for each fabric."""

import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

import typer

from cloudless.config import kinds
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import instant
from cloudless.errors import AlreadyExists, FailedPrecondition, InvalidArgument, NotFound

if TYPE_CHECKING:
    from cloudless.contexts import Context, Contexts

config = group("config", "Manage contexts: fabric addresses and credentials.")
_Name = Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.complete_contexts)]


def change_contexts(app: App, change: Callable[[Any], Any]) -> None:
    """Changes the contexts file under its lock, because another command may be writing to it too."""
    from cloudless import contexts
    from cloudless.host.files import make_private_directory

    path = app.config_path
    try:
        if not path.parent.exists():
            make_private_directory(path.parent)
        contexts.update(path, change)
    except BlockingIOError:
        raise FailedPrecondition(
            f"{path} is locked by another command", reason="FileBusy", remedy="try again in a moment"
        ) from None
    except OSError as error:
        raise InvalidArgument(f"cannot write {app.config_path}: {error.strerror}") from None


@command("get-contexts")
def get_contexts(
    app: App,
    *,
    no_headers: options.NoHeaders = False,
    format: Annotated[
        Literal["table", "name"], typer.Option("-o", "--output", metavar="FORMAT", help="table or name.")
    ] = "table",
) -> None:
    """List the contexts.

    \b
    cloudlessctl config get-contexts
    """
    contexts = app.contexts
    if format == "name":
        for context in contexts.contexts:
            app.print(context.name)
        return
    if not contexts.contexts:
        from cloudless.contexts import first_steps

        app.note(f"no contexts in {app.config_path}\nhint: {first_steps(app.environment)}")
        return
    current = app.settings.text("context", "CLOUDLESS_CONTEXT") or contexts.current
    rows = [
        [
            "*" if ctx.name == current else "",
            ctx.name,
            ctx.trust_domain,
            ctx.user,
            ctx.namespace,
            ",".join(ctx.coordinators),
        ]
        for ctx in contexts.contexts
    ]
    header = ["CURRENT", "NAME", "TRUST DOMAIN", "USER", "NAMESPACE", "COORDINATORS"]
    table.show(app, header, rows, show_header=not no_headers)


@command("current-context")
def current_context(app: App) -> None:
    """Show the current context.

    \b
    cloudlessctl config current-context
    """
    app.print(app.context.name)


@command("use-context")
def use_context(app: App, *, name: _Name) -> None:
    """Set the current context.

    \b
    cloudlessctl config use-context home
    """
    change_contexts(app, lambda known: known.use(name))
    app.print(f"now using context {name!r}")


@command("set-namespace")
def set_namespace(app: App, *, name: Annotated[str, typer.Argument(metavar="NAMESPACE")]) -> None:
    """Set the default namespace of the current context.

    \b
    cloudlessctl config set-namespace shop
    """
    from cloudless.core.rules.validation import validate_name

    for violation in validate_name(name, "namespace"):
        raise InvalidArgument(violation.message, remedy=violation.remedy)
    chosen = app.context.name
    change_contexts(app, lambda known: known.merge(replace(known.get(chosen), namespace=name)))
    app.print(f"context {chosen!r} now uses namespace {name!r}")


@command("delete-context")
def delete_context(app: App, *, name: _Name) -> None:
    """Remove a context and its key from the file.

    \b
    cloudlessctl config delete-context old
    """
    change_contexts(app, lambda known: known.delete(name))
    app.print(f"context {name!r} deleted")


@command("rename-context")
def rename_context(app: App, *, name: _Name, new_name: Annotated[str, typer.Argument(metavar="NEW_NAME")]) -> None:
    """Rename a context.

    \b
    cloudlessctl config rename-context cloudless.local home
    """
    change_contexts(app, lambda known: known.rename(name, new_name))
    app.print(f"context {name!r} is now {new_name!r}")


@command("view")
def view(
    app: App,
    *,
    raw: Annotated[bool, typer.Option("--raw", help="Include keys and certificates.")] = False,
) -> None:
    """Show the contexts file, without its keys.

    \b
    cloudlessctl config view
    """
    from cloudless import contexts as file

    contexts = app.contexts
    if raw:
        app.print(file.encode(contexts).decode(), end="")
        return
    shown = [
        {
            "name": context.name,
            "coordinators": list(context.coordinators),
            "trust-domain": context.trust_domain,
            "namespace": context.namespace,
            "user": context.user,
            **{key: "REDACTED" for key in ("certificate", "key", "bundle", "token") if getattr(context, key)},
            **({"token-file": context.token_file} if context.token_file else {}),
            **({"certificate-expires": instant(context.expires_at_ms)} if context.expires_at_ms else {}),
        }
        for context in contexts.contexts
    ]
    app.print(formats.to_yaml({"current-context": contexts.current, "contexts": shown}), end="")


@command("import")
def import_(
    app: App,
    *,
    file: Annotated[str, typer.Argument(metavar="FILE", click_type=options.PathType(dir_okay=False, allow_dash=True))],
    name: Annotated[
        str, typer.Option("--name", metavar="NAME", help="Import the file's only context under this name.")
    ] = "",
    use: Annotated[bool, typer.Option("--use", help="Make it the current context.")] = False,
    coordinators: Annotated[
        tuple[str, ...],
        typer.Option(
            "--coordinator",
            metavar="HOST:PORT",
            help="Coordinator address to use instead, such as a tunnel or forwarded port; repeatable.",
        ),
    ] = (),
) -> None:
    """Import contexts from a file, or from stdin with -.

    A coordinator writes such a file, admin.yaml, to its data directory on its first start. The first context that you
    import becomes the current context. An imported context replaces one with the same name only if both are for the
    same user and fabric; otherwise nothing is imported.

    An administrator makes a file for another user with `user put --out`. With an invitation, use `login` instead.

    \b
    cloudlessctl config import admin.yaml --name home --use
    cloudlessctl config import admin.yaml --coordinator 127.0.0.1:8443
    """
    from cloudless import contexts as contexts_file

    try:
        kinds.DIALLED.check(coordinators)
    except ValueError as error:
        raise usage(f"--coordinator: {error}") from None
    path = Path(file)
    if file == "-":
        taken = contexts_file.decode(sys.stdin.buffer.read(contexts_file.MAX_BYTES + 1), source="stdin")
    elif path.exists():
        taken = contexts_file.load(path)
    else:
        raise NotFound(f"{path} does not exist", remedy="check the path")
    if not taken.contexts:
        raise InvalidArgument(f"{path} contains no contexts")
    if (name or coordinators) and len(taken.contexts) > 1:
        raise InvalidArgument(f"{path} contains {len(taken.contexts)} contexts", remedy="omit --name and --coordinator")

    def added(known: Any) -> Any:
        """Returns the known contexts with the imported ones added."""
        for context in taken.contexts:
            own = replace(context, name=name or context.name, coordinators=coordinators or context.coordinators)
            own.credentials()
            make_current = use and context.name in ("", taken.current, taken.contexts[0].name)
            known = _add_context(known, own, make_current=make_current, alone=len(taken.contexts) == 1)
        return known

    change_contexts(app, added)
    for context in taken.contexts:
        app.print(f"context {name or context.name!r} imported")


def _add_context(known: Contexts, context: Context, *, make_current: bool, alone: bool) -> Contexts:
    """Returns the contexts with this one added; a name clash raises, with advice if it is the only one."""
    try:
        return known.add(context, make_current=make_current)
    except AlreadyExists as error:
        if alone:
            error.remedy = (
                "import it under another name with --name NAME; if the existing context is obsolete, "
                f"first run `cloudlessctl config delete-context {context.name}`"
            )
        raise


config.add(get_contexts, current_context, use_context, set_namespace, rename_context, delete_context, view, import_)
