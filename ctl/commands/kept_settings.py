"""Keeps the settings and keys of a secret or config map that a repeated `create` does not name."""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Annotated, Any

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import label_changes
from cloudless.errors import NotFound

if TYPE_CHECKING:
    from cloudless.api.v1 import configmap_pb2, secret_pb2
    from cloudless.ctl.resources.stub import Stub

Replace = Annotated[bool, typer.Option("--replace", help="Delete the keys that you do not name.")]


def stored(app: App, stub: Stub, name: str) -> Any:
    """Returns the resource, or None."""
    try:
        return stub.get(app, app.namespace, name)
    except NotFound:
        return None


def labels_after(before: configmap_pb2.ConfigMap | secret_pb2.Secret | None, flags: Iterable[str]) -> dict[str, str]:
    """Returns the labels of `before` with the `KEY=VALUE` and `KEY-` flags applied."""
    changed, removed = label_changes(flags)
    labels = {**(before.metadata.labels if before else {}), **changed}
    return {key: value for key, value in labels.items() if key not in removed}


def show(app: App, settings: Iterable[object], labels: Mapping[str, str]) -> None:
    """Prints the settings that are not empty."""
    pairs = ", ".join(f"{key}={value}" for key, value in sorted(labels.items()))
    if parts := [str(part) for part in (*settings, pairs and f"labels {pairs}") if part]:
        app.print(f"  {'; '.join(parts)}")


def show_others(app: App, keys: Iterable[str], *, replaced: bool) -> None:
    """Prints what has become of the keys that the command did not name."""
    if names := ", ".join(sorted(keys)):
        app.print(f"  it no longer has {names}" if replaced else f"  it keeps {names}; --replace deletes other keys")
