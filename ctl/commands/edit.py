"""Implements `edit`, which opens a stored manifest in an editor and applies the result."""

import os
import tempfile
from typing import Annotated, Any

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.resources import live_objects
from cloudless.ctl.resources.targets import targets
from cloudless.ctl.terminal import editor, terminal
from cloudless.errors import CloudlessError, InvalidArgument


@command("edit")
def edit(
    app: App,
    *,
    what: Annotated[
        tuple[str, ...], typer.Argument(metavar="TYPE NAME | TYPE/NAME", autocompletion=options.complete_targets)
    ],
    allow_wider: options.AllowWider = False,
) -> None:
    """Edit a resource in your editor (VISUAL or EDITOR).

    The resource is updated when you save and exit. If it changed in the meantime or the update is rejected, your
    version is saved to a file.

    \b
    cloudlessctl edit workload/web
    """
    things = targets(what)
    if len(things) != 1:
        raise usage("only one resource can be edited at a time", "name a single resource")
    ((word, name),) = things
    live = live_objects.find(app, word, name)
    full_name = live.full_name
    text = f"# {full_name}: save and close to apply your changes; close without saving to cancel.\n"
    text += formats.to_yaml(live.manifest)
    with terminal.ignoring_interrupts():
        edited = editor.edit(text, app.environment, suffix=".yaml")
    if edited == text:
        app.print(f"{full_name} unchanged")
        return
    try:
        live.stub.put(app, _read(app, edited, full_name), expected_revision=live.item.revision, allow_wider=allow_wider)
    except CloudlessError:
        app.note(f"your changes are in {_save_to_temp_file(edited)}")
        raise
    app.print(f"{full_name} configured")


def _read(app: App, text: str, full_name: str) -> Any:
    """Parses the edited manifest, which must still describe the same resource."""
    from cloudless.manifest import Source, parse

    parsed = parse([Source("your changes", text)], namespace=app.namespace)
    if parsed.problems:
        for problem in parsed.problems:
            app.note(str(problem))
        raise InvalidArgument("nothing was changed", reason="BadManifest")
    found = [f"{doc.kind.singular}/{doc.metadata.name}" for doc in parsed.every]
    if full_name not in found:
        raise InvalidArgument(
            f"the manifest no longer describes {full_name}", remedy="apply a new one with `cloudlessctl apply -f`"
        )
    if len(found) > 1:
        found.remove(full_name)
        raise InvalidArgument(
            f"the file has other resources besides {full_name}: {', '.join(found)}",
            remedy="apply the rest with `cloudlessctl apply -f`",
        )
    return parsed.every[0]


def _save_to_temp_file(text: str) -> str:
    """Writes the text to a new temporary `.yaml` file, which is not deleted, and returns its path."""
    handle, path = tempfile.mkstemp(prefix="cloudless-edit-", suffix=".yaml")
    with os.fdopen(handle, "w") as file:
        file.write(text)
    return path
