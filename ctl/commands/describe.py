"""`describe`: shows the details of resources."""

from __future__ import annotations

from typing import Annotated

import typer

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.targets import targets


@command("describe")
def describe(
    app: App,
    *,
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
    show(app, what)


def show(app: App, what: tuple[str, ...]) -> None:
    """What `describe` does, for the noun-first commands too."""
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
        for line in resource.describe(app, item):
            app.print(line)
