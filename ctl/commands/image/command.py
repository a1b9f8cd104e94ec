"""Implements `image import` and `image list`. Archives pass through the coordinator, so nodes need no open port or
registry."""

import json
from typing import Annotated, Any, Final

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.client.client import gather
from cloudless.ctl.commands.image.pulls import prefetch, prune, pull
from cloudless.ctl.commands.image.transfer import NODES_AT_ONCE, lister, ready_nodes, send
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.node.resource import NODE, exact_node
from cloudless.errors import CloudlessError

_MODULE: Final = b"\0asm"  # the magic number of a WebAssembly module

image = group("image", "Manage images on nodes.")


@command("import")
def import_(
    app: App,
    *,
    archive: Annotated[
        str, typer.Argument(metavar="FILE", click_type=options.PathType(dir_okay=False, allow_dash=True))
    ],
    nodes: Annotated[
        tuple[str, ...], options.node("--node", "Target node; repeatable.  [default: all ready nodes]")
    ] = (),
    reference: Annotated[
        str, typer.Option("--reference", metavar="NAME", help="Image name for an archive that has none.")
    ] = "",
) -> int:
    """Import an image archive or a WebAssembly module on nodes.

    A node that misses the import of an image fetches it from another node when a replica needs it.

    Archives are OCI or `docker save`, plain or compressed with gzip, xz or zstd, and at most 64 GiB uncompressed.
    FILE `-` is standard input.

    \b
    cloudlessctl image import web.tar
    cloudlessctl image import - < web.tar.zst
    cloudlessctl image import hello.wasm --reference hello:1 --node phone
    """
    from cloudless.ctl.commands.image import source as image_source  # loads the decoders

    named = [exact_node(app, name).node.id for name in nodes]
    with image_source.opened(archive) as source:
        module = source.starts_with(_MODULE)
        if module and not reference:
            raise usage(f"{source.name} is a WebAssembly module, which has no name: set one with --reference")
        wanted = named or ready_nodes(app, module=module)
        outcomes = send(app, source, wanted, reference)
    code = 0
    for node, outcome in zip(wanted, outcomes, strict=True):
        if isinstance(outcome, CloudlessError):
            app.note_error(outcome, f"node/{node}: cannot import {source.name}: {outcome.message}")
            code = code or outcome.exit_code
            continue
        names = ", ".join(info.reference or info.digest for info in outcome) or "nothing new"
        app.print(f"node/{node}: imported {names}")
    return code


@command("list")
def list_(
    app: App,
    *,
    nodes: Annotated[tuple[str, ...], options.node("--node", "Only this node; repeatable.")] = (),
    format: Annotated[str, options.output(*formats.FORMATS)] = "table",
    no_headers: options.NoHeaders = False,
) -> int:
    """List the images on nodes.

    \b
    cloudlessctl image list --node pi-1
    """
    wanted = [NODE.get(app, name).node.id for name in nodes] or ready_nodes(app)
    answers = gather([lister(app, node) for node in wanted], threads=NODES_AT_ONCE)
    code = 0
    rows: list[dict[str, Any]] = []
    for node, answer in zip(wanted, answers, strict=True):
        if isinstance(answer, CloudlessError):
            app.note_error(answer, f"node/{node}: {answer.message}")
            code = code or answer.exit_code
            continue
        rows += [{"node": node} | formats.plain(info) for info in answer]
    if format == "json":
        app.print(json.dumps({"items": rows}, indent=2))
    elif format == "yaml":
        formats.print_documents(app, format, rows)
    elif format == "name":
        for row in rows:
            app.print(row["reference"])
    else:
        wide = format == "wide"
        header = ["NODE", "IMAGE", "DIGEST", "SIZE", *(["USED"] if wide else [])]
        cells = [
            [row["node"], row["reference"], row["digest"][: None if wide else 19], rough_bytes(row["sizeBytes"])]
            + ([_last_used(app, row)] if wide else [])
            for row in rows
        ]
        table.show(app, header, cells, show_header=not no_headers)
    return code


def _last_used(app: App, row: dict[str, Any]) -> str:
    """Returns the time since the image's last use, accurate to a few minutes, and whether it is pinned against GC."""
    used = age(row["usedAtMs"], app.clock.now_ms())
    return f"{used} (pinned)" if row["pinned"] else used


image.add(import_, list_, pull, prefetch, prune)
