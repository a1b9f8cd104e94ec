"""ImageService of `FakeControl`."""

from __future__ import annotations

# ruff: noqa: N802 (gRPC names the handlers)
import hashlib
from collections.abc import Iterator
from typing import Any

import grpc

from cloudless.api.v1 import control_pb2, session_pb2
from cloudless.testing.fake_control.handlers import Handlers


class ImageHandlers(Handlers):
    def ImportImage(self, requests: Iterator[Any], context: Any) -> Iterator[Any]:
        start = next(requests).start
        self._c.start_stream("ImportImage", start, context)
        received, digest = 0, hashlib.sha256()
        for request in requests:
            received += len(request.data)
            digest.update(request.data)
            if request.end:
                break
            yield control_pb2.ImportImageResponse(received_bytes=received)
        else:
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "the archive ended without `end`")
        self._c.uploads[start.node_id].append(digest.hexdigest())
        found = session_pb2.ImageInfo(
            reference=start.reference or "cloudless.local/web:demo", digest="sha256:" + "ab" * 32, size_bytes=received
        )
        self._c.images[start.node_id].append(found)
        yield control_pb2.ImportImageResponse(received_bytes=received, images=[found])

    def PullImage(self, request: Any, context: Any) -> Iterator[Any]:
        self._c.start_stream("PullImage", request, context)
        yield control_pb2.PullImageResponse(progress=session_pb2.PullProgress(reason="Pulling", message="layer 1 of 1"))
        found = session_pb2.ImageInfo(reference=request.image, digest="sha256:" + "cd" * 32, size_bytes=3_400_000)
        if "@" in request.image:  # as if no registry had it
            found.from_nodes.append("n2")
        self._c.images[request.node_id].append(found)
        yield control_pb2.PullImageResponse(image=found)

    def _PruneImages(self, request: Any) -> Any:
        removed, self._c.images[request.node_id] = self._c.images[request.node_id], []
        return control_pb2.PruneImagesResponse(images=removed)

    def _ListImages(self, request: Any) -> Any:
        return control_pb2.ListImagesResponse(images=self._c.images[request.node_id])
