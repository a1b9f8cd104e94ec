"""Implements `describe`, which shows the details of resources."""

from typing import Annotated

import typer

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import Command, command, with_examples
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.targets import targets


def show(
    app: App,
    what: Annotated[
        tuple[str, ...],
        typer.Argument(metavar="TYPE [NAME...] | TYPE/NAME...", autocompletion=options.complete_targets),
    ],
) -> None:
    """Show the details of resources.

    For a replica, this includes the scheduling decision: the score of each candidate node, or why no node fits.

    \b
    cloudlessctl describe workload web
    cloudlessctl describe node/pi-1
    """
    if len(what) == 1 and "/" not in what[0]:
        resource = resources.find(what[0])
        items, _ = resource.items(app, Query(app.namespace if resource.namespaced else ""))
        found = [(resource, item) for item in items]
        if not found:
            app.note(f"no {resource.plural}")
    else:
        found = []
        for kind, name in targets(what):
            resource = resources.find(kind)
            found.append((resource, resource.get(app, name)))
    for number, (resource, item) in enumerate(found):
        if number:
            app.print()
        app.print_lines(resource.describe(app, item))


describe = command("describe")(show)


def describer(kind: str, help: str, example: str) -> Command:
    """Builds the command `KIND describe`."""

    @command("describe", help=with_examples(help, f"{kind} describe {example}"))
    def describe_named(app: App, *, names: options.GroupNames) -> None:
        show(app, tuple(f"{kind}/{name}" for name in names))

    return describe_named
