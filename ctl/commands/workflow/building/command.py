"""Defines the `workflow build` command."""

import json
import os
import shutil
import tempfile
from pathlib import Path
from typing import Annotated

import typer

from cloudless.core.rules.image import is_image_reference
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.image import source, transfer
from cloudless.ctl.commands.workflow.building import archive, layer
from cloudless.ctl.commands.workflow.building.base import python_of, read_base
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.node.resource import exact_node
from cloudless.errors import CloudlessError, InvalidArgument

_FILE = options.PathType(dir_okay=False)


@command("build")
def build(
    app: App,
    *,
    directory: Annotated[str, typer.Argument(metavar="DIRECTORY", click_type=options.PathType(file_okay=False))],
    base: Annotated[str, typer.Option("--base", metavar="FILE", click_type=_FILE, help="Archive of the base image.")],
    tag: Annotated[str, typer.Option("--tag", "-t", metavar="NAME:TAG", help="Name of the new image.")],
    requirements: Annotated[
        str,
        typer.Option(
            "--requirements",
            "-r",
            metavar="FILE",
            click_type=_FILE,
            help="Python requirements.  [default: DIRECTORY/requirements.txt, if it exists]",
        ),
    ] = "",
    save: Annotated[
        str, typer.Option("--save", metavar="FILE", click_type=_FILE, help="Write an archive instead of importing.")
    ] = "",
    nodes: Annotated[
        tuple[str, ...],
        options.node("--node", "Target node; repeatable.  [default: all ready nodes of the image's architecture]"),
    ] = (),
    architecture: Annotated[
        str, typer.Option("--arch", metavar="ARCH", help="Choose among the images of the base archive: amd64, arm64.")
    ] = "",
    format: Annotated[str, options.output("table", "json")] = "table",
) -> int:
    """Pack code and Python requirements into an image for job steps, without Docker.

    The image is the base with one more layer: DIRECTORY at /app, without hidden files and virtual environments, and
    the requirements' wheels at /app-packages. The same files and pinned requirements give the same digest.

    \b
    skopeo copy docker://python:3.12-slim oci-archive:python.tar
    cloudlessctl workflow build ./etl --base python.tar --tag etl:4
    cloudlessctl workflow build ./etl --base python.tar --tag etl:4 --save etl.tar
    """
    if not is_image_reference(tag) or "@" in tag or tag.rpartition("/")[2].partition(":")[2] in ("", "latest"):
        raise usage(
            f"--tag: {tag[:80]!r} is not NAME:TAG", "use a tag other than latest, which nodes would try to pull"
        )
    if save and nodes:
        raise usage("--save writes a file, so it takes no --node")
    code = Path(directory).resolve()
    if not code.is_dir():
        raise usage(f"{directory} is not a directory")
    listed = Path(requirements) if requirements else code / "requirements.txt"
    if requirements and not listed.is_file():
        raise usage(f"--requirements: {requirements} is not a file")
    named = [exact_node(app, name).node.id for name in nodes]
    try:
        with tempfile.TemporaryDirectory(prefix="cloudless-build-") as name, open(f"{name}/base", "w+b") as plain:
            work = Path(name).resolve()
            with source.opened(base) as given:
                plain.writelines(given.chunks())
            plain.seek(0)
            image = read_base(plain, base, architecture)
            targets = [] if save else named or transfer.ready_nodes(app, architecture=image.architecture)
            packages = work / "packages" if listed.is_file() else None
            if packages is not None:
                python = python_of(image)
                app.note(f"installing {listed.name} for Python {python.version} on linux/{image.architecture}")
                layer.install(listed, packages, python, image.architecture)
            left_out = frozenset((work, *(Path(path).resolve() for path in (base, save) if path)))
            files = layer.write_layer(work / "layer", code, packages, left_out=left_out)
            size_bytes = (work / "layer").stat().st_size
            digest = archive.write_archive(work / "image", image, [work / "layer"], tag)
            failures = _save(work / "image", Path(save)) if save else _import(app, work / "image", targets)
    except OSError as error:
        remedy = "check the path, and that TMPDIR has free space for three times the image"
        raise InvalidArgument(f"cannot build: {error}", reason="BuildFailed", remedy=remedy) from None
    imported = [node for node in targets if node not in failures]
    if format == "json":
        app.print(json.dumps({"image": tag, "digest": digest, "layerBytes": size_bytes, "nodes": imported}, indent=2))
    else:
        app.print(f"built {tag} ({digest}): {files} files of code, a layer of {rough_bytes(size_bytes)}")
        app.print(f"saved to {save}" if save else f"imported on {', '.join(imported) or 'no node'}")
    for node, failure in failures.items():
        app.note(f"error: node/{node}: cannot import {tag}: {failure}")
    return next((failure.exit_code for failure in failures.values()), 0)


def _save(image: Path, target: Path) -> dict[str, CloudlessError]:
    """Moves the image to `target` atomically."""
    partial = target.with_name(f".{target.name}.{os.getpid()}")
    try:
        shutil.move(image, partial)
        partial.replace(target)
    finally:
        partial.unlink(missing_ok=True)
    return {}


def _import(app: App, image: Path, nodes: list[str]) -> dict[str, CloudlessError]:
    """Imports the image on the nodes, and returns the error of each that failed."""
    with source.opened(str(image)) as built:
        outcomes = transfer.send(app, built, nodes)
    return {node: outcome for node, outcome in zip(nodes, outcomes, strict=True) if isinstance(outcome, CloudlessError)}
