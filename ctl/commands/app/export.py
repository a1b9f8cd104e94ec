"""`app export`: writes the source and the resources of a revision to a directory."""

from __future__ import annotations

import os
import shlex
from pathlib import Path, PurePosixPath
from typing import Annotated, Any

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.resources.app import contents
from cloudless.errors import AlreadyExists, FailedPrecondition


@command("export")
def export(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME", autocompletion=options.names_of("app"))],
    directory: Annotated[str, typer.Argument(metavar="[DIRECTORY]", help="A new or empty one. Default: NAME.")] = "",
    revision: Annotated[int, options.number("--revision", "Export this revision instead of the current one.")] = 0,
    format: options.DataOutput = "table",
) -> None:
    """Write an app's source, variables and resources to a directory.

    source/ has the files that the app was applied from, variables.env their variables, and resources.yaml the native
    manifests, with uploaded files and secrets. Only you can read them. The data of volumes is not included.

    \b
    cloudlessctl app export shop
    cloudlessctl app apply shop -n staging -f shop/resources.yaml
    """
    from cloudless.manifest.foreign.compose.files.dotenv import dotenv

    found, root = contents.fetch(app, name, revision), Path(directory or name)
    source = found.content.source
    files = {_inside(path): data for path, data in sorted(source.files.items())}
    if source.variables:
        files[PurePosixPath("variables.env")] = dotenv(source.variables)
    manifests = contents.manifests(app, found.content).values()
    files[PurePosixPath("resources.yaml")] = "---\n".join(map(formats.to_yaml, manifests)).encode()
    _write(root, files)
    result: dict[str, Any] = {
        "revision": found.revision.number,
        "files": [str(root / each) for each in files],
        "arguments": list(source.arguments),
        "images": dict(found.revision.images),
    }
    said = [f"app/{name} revision {found.revision.number} exported to {root}; the files may hold secrets"]
    if source.arguments and source.type == "compose":  # those of a chart may hold passwords
        said.append(f"it was applied with: {shlex.join(source.arguments)}")
    formats.print_result(app, format, result, *said)


def _inside(path: str) -> PurePosixPath:
    """Another user chose the path, and an included file may lie outside the project."""
    parts = PurePosixPath(path.replace("\0", "_")).parts
    return PurePosixPath("source", *("_" if each == ".." or each.startswith("/") else each for each in parts))


def _write(root: Path, files: dict[PurePosixPath, bytes]) -> None:
    try:
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        if any(root.iterdir()):
            raise AlreadyExists(f"{root} is not empty", remedy="name a new directory")
        for path, data in files.items():
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            with open(root / path, "xb", opener=lambda name, flags: os.open(name, flags, 0o600)) as file:
                file.write(data)
    except OSError as error:
        what = f"cannot write {error.filename or root}: {error.strerror}"
        raise FailedPrecondition(what, remedy="name another directory") from None
