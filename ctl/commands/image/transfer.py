"""Sends an image archive to nodes through the coordinator, and lists what they have."""

import threading
from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.client.client import gather
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.node.resource import NODE
from cloudless.errors import CloudlessError, FailedPrecondition

if TYPE_CHECKING:
    from cloudless.ctl.commands.image.source import ImageSource

NODES_AT_ONCE: Final = 4


def send(app: App, source: ImageSource, nodes: Sequence[str], reference: str = "") -> list[list[Any] | CloudlessError]:
    """Imports the archive on the nodes, and returns each one's images or error. Raises if `source` is unreadable."""
    unreadable: list[CloudlessError] = []
    warnings: list[str] = []
    with Progress(app) as progress:
        meter = _Meter(progress, total=source.size_bytes * len(nodes))
        importers = [_importer(app, source.chunks(meter.add), node, reference, unreadable, warnings) for node in nodes]
        outcomes = gather(importers, threads=NODES_AT_ONCE)
    for warning in sorted(set(warnings)):
        app.note(f"warning: {warning}")
    if unreadable:
        raise unreadable[0]
    return outcomes


def ready_nodes(app: App, *, module: bool = False, architecture: str = "") -> list[str]:
    """Returns the ready nodes that have a runtime for images, or for modules. Raises FailedPrecondition if none."""
    views, _ = NODE.items(app, Query())
    found = [
        view.node
        for view in views
        if field_word(view.node, "state") == "Ready"
        and any(runtime.available and _keeps(runtime.name, module=module) for runtime in view.node.device.runtimes)
    ]
    if not found:
        raise FailedPrecondition(
            f"no ready node has a runtime for {'modules' if module else 'images'}",
            reason="NoNode",
            remedy="`cloudlessctl get nodes -o wide` shows nodes and their runtimes",
        )
    matching = [node.id for node in found if architecture in ("", node.device.arch)]
    if not matching:
        others = sorted({node.device.arch for node in found})
        raise FailedPrecondition(
            f"the image is for {architecture}, and the ready nodes are {' and '.join(others)}",
            reason="NoNode",
            remedy=f"build it for linux/{others[0]}, or start a node of its architecture",
        )
    return matching


def _keeps(runtime: str, *, module: bool) -> bool:
    """Returns whether the runtime stores WebAssembly modules (with `module`), or else images."""
    return runtime in ("wasm", "fake") if module else runtime not in ("process", "wasm")


class _Meter:
    """Shows the progress over all nodes together."""

    def __init__(self, progress: Progress, *, total: int) -> None:
        self._progress, self._total, self._sent = progress, total, 0
        self._lock = threading.Lock()

    def add(self, count: int) -> None:
        """Adds the bytes to the count sent and updates the progress line."""
        with self._lock:
            self._sent += count
            percent = 100 * self._sent // max(self._total, 1)
            self._progress.show(f"{rough_bytes(self._sent)} of {rough_bytes(self._total)} sent ({percent} %)")


def _importer(
    app: App, chunks: Iterator[bytes], node: str, reference: str, unreadable: list[CloudlessError], warnings: list[str]
) -> Callable[[], list[Any]]:
    """Returns a job that streams `chunks` to the node and returns the imported images.

    `unreadable` collects the errors of `chunks`: gRPC would only log what a request iterator raises.
    """

    def requests() -> Iterator[control_pb2.ImportImageRequest]:
        start = control_pb2.ImportStart(node_id=node, reference=reference)
        yield control_pb2.ImportImageRequest(start=start)
        try:
            for data in chunks:
                yield control_pb2.ImportImageRequest(data=data)
        except CloudlessError as error:
            unreadable.append(error)
            return  # without `end`, the node discards what it has received
        yield control_pb2.ImportImageRequest(end=True)

    def run() -> list[Any]:
        """Streams the archive to the node, collects its warnings, and returns the imported images."""
        if unreadable:
            return []
        messages, cancel = rpc.ImportImage(app.client, requests())
        found: list[Any] = []
        try:
            for message in messages:
                found += message.images
                warnings.extend(message.warnings)
        finally:
            cancel()
        return found

    return run


def lister(app: App, node: str) -> Callable[[], list[Any]]:
    """Returns a job that lists the node's images."""
    request = control_pb2.ListImagesRequest(node_id=node)
    return lambda: list(rpc.ListImages(app.client, request).images)
