"""Implements `label`, which sets and removes the labels of resources."""

from typing import Annotated

import typer

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.arguments import label_changes, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.node import update
from cloudless.ctl.resources import live_objects
from cloudless.ctl.resources.node.resource import NODE
from cloudless.ctl.resources.targets import targets


@command("label")
def label(
    app: App,
    *,
    words: Annotated[
        tuple[str, ...],
        typer.Argument(
            metavar="TYPE NAME... | TYPE/NAME... KEY=VALUE... KEY-...", autocompletion=options.complete_targets
        ),
    ],
) -> None:
    """Set labels (KEY=VALUE) and remove them (KEY-).

    Replicas are not restarted.

    \b
    cloudlessctl label node pi-1 disk=ssd owner-
    cloudlessctl label workload/web tier=front
    """
    names = [word for word in words if "=" not in word and not word.endswith("-")]
    changes = [word for word in words if word not in names]
    if not changes:
        raise usage("no label was given", "write KEY=VALUE to set one, KEY- to remove it")
    changed, removed = label_changes(changes)
    for word, name in targets(names):
        if resources.find(word) is NODE:
            update(app, name, set_labels=changed, remove_labels=removed)
            app.print(f"node/{name} labelled")
            continue
        live = live_objects.find(app, word, name)
        metadata = type(live.item.metadata)()
        metadata.CopyFrom(live.item.metadata)
        metadata.labels.update(changed)
        for key in removed:
            metadata.labels.pop(key, None)
        live.stub.put_metadata(app, live.item, metadata)
        app.print(f"{live.full_name} labelled")
