"""Implements `disk`, which shows what Cloudless keeps on this computer and on each node, and frees the caches."""

import os
import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.api.v1.session_pb2 import DiskUse
from cloudless.batch import state
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.client.client import gather
from cloudless.ctl.commands.machine.layout import SYSTEM, Layout
from cloudless.ctl.output import formats
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.node.resource import NODE
from cloudless.errors import CloudlessError
from cloudless.host import caches
from cloudless.host.disk_use import Place, measured
from cloudless.machine import machine_id

_NODES_AT_ONCE: Final = 16
_CACHES: Final = {
    "release": "packages and tools for releases",
    "environments": "packages of batches",
    "programs": "programs of batches",
    "locales": "locales of batches",
    "repodata": "index of conda-forge",
    "uv": "downloaded Python packages",
    "tools": "package tools",
    "airflow": "Airflow environments",
}
_RELEASES: Final = "dist"  # in the cache `release`. A downgrade and a recovery need them, and no build repeats them.


@command("disk")
def disk(
    app: App,
    *,
    free: Annotated[bool, typer.Option("--free", help="Delete the caches first.")] = False,
    local: Annotated[bool, typer.Option("--local", help="Only this computer; ask no node.")] = False,
    format: options.DataOutput = "table",
) -> int:
    """Show what Cloudless keeps on the disks of this computer and of each node, and free its caches.

    --free deletes only the rows marked as cache, whose files are fetched again when needed. It skips a cache that a
    running command uses. It never deletes data, releases or images; `image prune` removes unused images.

    \b
    cloudlessctl disk
    cloudlessctl disk --free
    """
    of_nodes: dict[str, Sequence[DiskUse]] = {}
    status, is_node = 0, False
    if not local and (app.contexts.contexts or "CLOUDLESS_API" in app.environment):
        try:
            status, is_node = _ask_nodes(app, of_nodes, free=free)
        except CloudlessError as error:
            status = app.note_error(error, f"cannot ask the nodes: {error.message}")
    uses = [("", use) for use in _of_this_computer(app, free=free, with_installation=not is_node)]
    uses += [(node, use) for node, listed in of_nodes.items() for use in listed]
    uses = [(node, use) for node, use in uses if use.size_bytes or use.freed_bytes]
    rows = [_row(node, use) for node, use in uses]
    values = [{"node": node} | formats.plain(use) for node, use in uses]
    header = ["WHERE", "CONTENT", "SIZE", "CACHE", "PATH"]
    formats.print_list(app, format, values, header, rows, empty="Cloudless keeps nothing here")
    if free:
        app.note(f"# freed {rough_bytes(sum(use.freed_bytes for _, use in uses))}")
    elif cached_bytes := sum(use.size_bytes for _, use in uses if use.cache):
        app.note(f"# to free the {rough_bytes(cached_bytes)} of caches, run: cloudlessctl disk --free")
    return status


def _row(node: str, use: DiskUse) -> list[str]:
    where = f"node/{node}" if node else "this computer"
    return [where, use.content, rough_bytes(use.size_bytes), "yes" if use.cache else "no", use.path or "-"]


def _ask_nodes(app: App, found: dict[str, Sequence[DiskUse]], *, free: bool) -> tuple[int, bool]:
    """Adds the answers of the connected nodes to `found`. Returns the exit status, and whether this computer is among
    them."""

    def question(node: str) -> Callable[[], Sequence[DiskUse]]:
        if free:
            return lambda: rpc.FreeCaches(app.client, control_pb2.FreeCachesRequest(id=node)).uses
        return lambda: rpc.GetDiskUse(app.client, control_pb2.GetDiskUseRequest(id=node)).uses

    views, _ = NODE.items(app, Query())
    connected = [view for view in views if view.heartbeat_age_ms >= 0]
    if away := [view.node.id for view in views if view.heartbeat_age_ms < 0]:
        app.note(f"warning: not connected, and so left out: {', '.join(away)}")
    status, is_node = 0, False
    answers = gather([question(view.node.id) for view in connected], threads=_NODES_AT_ONCE)
    for view, answer in zip(connected, answers, strict=True):
        if isinstance(answer, CloudlessError):
            is_older = answer.reason == "UnknownChannel"
            cause = "its agent is too old for this; run `cloudlessctl upgrade`" if is_older else answer.message
            status = app.note_error(answer, f"node/{view.node.id}: {cause}")
        else:
            found[view.node.id] = answer
            is_node = is_node or view.machine_id == machine_id()
    return status, is_node


def _of_this_computer(app: App, *, free: bool, with_installation: bool) -> Iterator[DiskUse]:
    places = list(_places(caches.root(app.environment), with_installation=with_installation))
    before = sizes = measured(places)
    if free:
        for place in places:
            if place.is_cache and place.path.exists():
                _empty(app, place)
        sizes = measured(places)
    for place, size_bytes in sizes.items():
        use = DiskUse(content=place.content, path=str(place.path), size_bytes=size_bytes, cache=place.is_cache)
        use.freed_bytes = max(0, before[place] - size_bytes) if place.is_cache else 0
        yield use


def _places(cache: Path, *, with_installation: bool) -> Iterator[Place]:
    yield Place("signed releases", cache / "release" / _RELEASES)
    yield from (Place(content, cache / name, is_cache=True) for name, content in _CACHES.items())
    yield Place("state of batches", state.directory_of(""))
    if with_installation and sys.platform == "linux":
        for layout in (Layout.of_user(Path.home()), SYSTEM):
            yield Place("programs", Path(layout.programs))
            yield Place("state, as far as you may read it", Path(layout.state))


def _empty(app: App, cache: Place) -> None:
    """Deletes a cache's entries, or warns why it cannot. Each is renamed first, so that no later command takes the rest
    of an interrupted deletion for a whole entry."""
    if cache.path.is_symlink() or os.path.ismount(cache.path):
        app.note(f"warning: {cache.path} is a link or a mount point, which may hold other files, so it is kept")
        return
    try:
        with caches.exclusively(cache.path):
            trash = Path(tempfile.mkdtemp(prefix=".freed-", dir=cache.path))
            for entry in list(cache.path.iterdir()):
                if entry.name not in (_RELEASES, trash.name):
                    entry.rename(trash / entry.name)
            _remove(trash)
            if not any(cache.path.iterdir()):
                cache.path.rmdir()
    except BlockingIOError:
        app.note(f"warning: a running command uses {cache.path}, so it is kept")
    except OSError as error:
        app.note(f"warning: cannot empty {cache.path}: {error}")


def _remove(directory: Path) -> None:
    if sys.platform == "win32":
        shutil.rmtree(directory)
    else:
        from cloudless.host.trees import remove_tree  # which enters no mount point

        remove_tree(directory)
