"""Implements `image pull`, `prefetch` and `prune`, which make nodes pull images or remove unused ones."""

import threading
from collections.abc import Callable, Sequence
from typing import Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.client.client import gather
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.node.resource import NODE, exact_node
from cloudless.errors import CloudlessError, FailedPrecondition

NODES_AT_ONCE: Final = 16
_WITHOUT_IMAGES: Final = ("process", "wasm")

_Node = Annotated[tuple[str, ...], options.node("--node", "Node; repeatable.")]
_Selector = Annotated[
    str, typer.Option("-l", "--selector", metavar="SELECTOR", help="Node label selector, such as zone=home.")
]
_All = Annotated[bool, typer.Option("--all", help="All ready nodes.")]


@command("pull")
def pull(
    app: App,
    *,
    images: Annotated[tuple[str, ...], typer.Argument(metavar="IMAGE...")],
    nodes: _Node = (),
    selector: _Selector = "",
    all_nodes: _All = False,
) -> int:
    """Pull images from their registry onto nodes.

    Nodes pull even if they have an older image with the same name.

    \b
    cloudlessctl image pull nginx:1.27 --node laptop
    cloudlessctl image pull ghcr.io/team/app:2 -l zone=home
    """
    if not (nodes or selector or all_nodes):
        raise usage("no nodes are selected", "use --node NODE, -l SELECTOR or --all")
    return _pull_on(app, images, _wanted(app, nodes, selector, all_nodes))


@command("prefetch")
def prefetch(
    app: App,
    *,
    images: Annotated[tuple[str, ...], typer.Argument(metavar="IMAGE...")],
    nodes: _Node = (),
    selector: _Selector = "",
) -> int:
    """Pull images ahead of time, while the link is good.

    Replicas can then start without the registry. Without --node, every ready node pulls.

    \b
    cloudlessctl image prefetch nginx:1.27 -l zone=home
    """
    return _pull_on(app, images, _wanted(app, nodes, selector, all_nodes=not (nodes or selector)))


@command("prune")
def prune(
    app: App,
    *,
    nodes: _Node = (),
    selector: _Selector = "",
    all_nodes: _All = False,
    unused_for: Annotated[
        str,
        typer.Option(
            "--unused-for",
            metavar="DURATION",
            help="Keep images used within this time; 0s removes all unused images.",
        ),
    ] = "24h",
    force: Annotated[
        bool,
        typer.Option("--force", help="Prune also where an outdated agent may remove images that a rollback needs."),
    ] = False,
) -> int:
    """Remove unused images from nodes.

    Images of containers and of assigned workloads are kept, and so are the imported and built images that a revision
    or a workflow names. Without --node, every ready node is pruned.

    \b
    cloudlessctl image prune --node pi-1 --unused-for 1h
    """
    unused_for_ms = duration_ms(unused_for, "--unused-for")
    wanted = _wanted(app, nodes, selector, all_nodes=all_nodes or not (nodes or selector))

    def pruner(node: str) -> Callable[[], Sequence[Any]]:
        """Returns a function that prunes the node's images and returns those that it reports."""
        request = control_pb2.PruneImagesRequest(node_id=node, unused_for_ms=unused_for_ms, force=force)
        return lambda: list(rpc.PruneImages(app.client, request).images)

    code = 0
    for node, outcome in zip(wanted, gather(map(pruner, wanted), threads=NODES_AT_ONCE), strict=True):
        if isinstance(outcome, CloudlessError):
            exit_code = app.note_error(outcome, f"node/{node}: {outcome.message}")
            code = code or exit_code
            continue
        for image in outcome:
            app.print(f"node/{node}: removed {image.reference} ({rough_bytes(image.size_bytes)})")
        if not outcome:
            app.print(f"node/{node}: nothing to remove")
    return code


def _wanted(app: App, nodes: tuple[str, ...], selector: str, all_nodes: bool) -> list[str]:
    """Returns the ids of the nodes that the flags select. Raises FailedPrecondition if there are none."""
    found = [exact_node(app, name).node.id for name in nodes]
    if selector or all_nodes:
        views, _ = NODE.items(app, Query(selector=selector))
        found += [
            view.node.id
            for view in views
            if field_word(view.node, "state") == "Ready"
            and any(runtime.available and runtime.name not in _WITHOUT_IMAGES for runtime in view.node.device.runtimes)
        ]
    if not found:
        raise FailedPrecondition(
            "no ready node has a runtime for images" + (f" and the labels {selector}" if selector else ""),
            reason="NoNode",
            remedy="`cloudlessctl get nodes -o wide` shows nodes and their runtimes",
        )
    return list(dict.fromkeys(found))


def _pull_on(app: App, images: tuple[str, ...], nodes: list[str]) -> int:
    """Pulls every image on every node, prints each result, and returns the exit status."""
    work = [(node, image) for node in nodes for image in images]
    with Progress(app) as progress:
        pulls = _PullProgress(progress, total=len(work))
        outcomes = gather([_puller(app, node, image, pulls) for node, image in work], threads=NODES_AT_ONCE)
    code = 0
    for (node, image), outcome in zip(work, outcomes, strict=True):
        if isinstance(outcome, CloudlessError):
            exit_code = app.note_error(outcome, f"node/{node}: {image}: {outcome.message}")
            code = code or exit_code
            continue
        size = rough_bytes(outcome.size_bytes)
        where = f", from node {', '.join(outcome.from_nodes)}" if outcome.from_nodes else ""
        app.print(f"node/{node}: pulled {outcome.reference} ({outcome.digest[:19]}, {size}{where})")
    return code


class _PullProgress:
    """Shows the progress of all pulls in one line."""

    def __init__(self, progress: Progress, *, total: int) -> None:
        self._progress, self._total, self._done = progress, total, 0
        self._lock = threading.Lock()

    def show(self, node: str, message: str) -> None:
        """Updates the progress line with the number of finished nodes and this node's message."""
        with self._lock:
            self._progress.show(f"{self._done} of {self._total} pulled; {node}: {message}")

    def done(self) -> None:
        """Counts one more finished pull."""
        with self._lock:
            self._done += 1


def _puller(app: App, node: str, image: str, pulls: _PullProgress) -> Callable[[], Any]:
    """Returns a job that pulls the image on the node and returns its record."""

    def run() -> Any:
        """Makes the node pull the image while showing progress, and returns the pulled image."""
        request = control_pb2.PullImageRequest(node_id=node, image=image)
        messages, cancel = rpc.PullImage(app.client, request)
        found = None
        try:
            for message in messages:
                if message.HasField("image"):
                    found = message.image
                else:
                    pulls.show(node, message.progress.message)
        finally:
            cancel()
        if found is None:
            raise FailedPrecondition("the node finished the pull without reporting an image", reason="PullIncomplete")
        pulls.done()
        return found

    return run
