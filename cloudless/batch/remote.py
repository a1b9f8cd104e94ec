"""Makes the API calls of one batch. Each is repeatable, blocks, and waits out an outage of the coordinators."""

from __future__ import annotations

import contextlib
import threading
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Final

from cloudless.aio.backoff import Backoff
from cloudless.api import rpc
from cloudless.api.call import Call
from cloudless.api.methods import Request, Response, Unary
from cloudless.api.v1 import artifact_pb2, batch_pb2, workflow_pb2
from cloudless.batch.core.artifacts import PART_BYTES, Digest, Packer, Span
from cloudless.batch.inbox import Inbox
from cloudless.batch.model import Traffic
from cloudless.core.batch import BATCH_LABEL
from cloudless.errors import CloudlessError, DeadlineExceeded, NotFound, Unavailable

_PARTS_AT_ONCE: Final = 2
_NAMES_MAX: Final = 100


class Remote:
    """Calls the coordinators for one batch. `on_wait` gets the cause of each wait. Until one call has succeeded, an
    outage is an error. `inbox` has the results that have come directly."""

    def __init__(
        self,
        send: Callable[[Call], Any],
        namespace: str,
        workflow: str,
        *,
        on_wait: Callable[[str], None] = lambda _: None,
        inbox: Inbox | None = None,
    ) -> None:
        self.namespace, self.workflow, self.inbox = namespace, workflow, inbox
        self.traffic, self._counting, self._is_closed = Traffic(), threading.Lock(), False
        self._thread = threading.current_thread()
        self._send, self._on_wait = send, on_wait
        self._has_answered = False
        self._last_part: tuple[str, int, bytes] = ("", 0, b"")  # small results share a part

    def close(self) -> None:
        """Ends the waits of other threads, which would keep the program from ending."""
        self._is_closed = True

    def call(self, method: Unary[Request, Response], request: Request) -> Response:
        """Makes one RPC. Once any call was answered, it retries with backoff through outages and throttling."""
        backoff = Backoff(first_s=0.2, max_s=5.0)
        while True:
            try:
                response: Response = self._send(method.call(request))
            except CloudlessError as error:
                passes = isinstance(error, Unavailable | DeadlineExceeded) or error.reason == "SlowDown"
                if self._is_closed or not (passes and self._has_answered):
                    self._has_answered |= not passes
                    raise
                if threading.current_thread() is self._thread:
                    self._on_wait(error.message)
                time.sleep(backoff.fail())
            else:
                self._has_answered = True
                return response

    def settings(self) -> str | None:
        """Returns the workflow's batch label: empty if the workflow is no batch, and None if it does not exist."""
        request = workflow_pb2.GetWorkflowRequest(namespace=self.namespace, name=self.workflow)
        try:
            return self.call(rpc.GetWorkflow, request).workflow.metadata.labels.get(BATCH_LABEL, "")
        except NotFound:
            return None

    def nodes(self) -> Sequence[batch_pb2.BatchNode]:
        return self.survey(running_max=0).nodes

    def survey(self, *, running_max: int) -> batch_pb2.ListBatchNodesResponse:
        """Lists the batch's nodes, and up to `running_max` of the items that have run for longest."""
        request = batch_pb2.ListBatchNodesRequest(
            namespace=self.namespace, workflow=self.workflow, running_max=running_max
        )
        return self.call(rpc.ListBatchNodes, request)

    def write(self, name: str, contents: Iterable[Iterable[bytes]], *, told: Callable[[int], None]) -> list[Span]:
        """Stores the contents as one artifact. `told` gets the bytes so far."""
        packer, spans = Packer(name), []
        sending: deque[Future[Any]] = deque()

        def send(parts: Sequence[tuple[int, bytes]]) -> None:
            """Uploads parts in a thread pool, a limited number at a time, and reports the progress."""
            for number, data in parts:
                if len(sending) >= _PARTS_AT_ONCE:
                    sending.popleft().result()
                sending.append(pool.submit(self.put, name, number, data))
                told(packer.size)

        pool = ThreadPoolExecutor(_PARTS_AT_ONCE)
        try:
            for content in contents:
                for piece in content:
                    send(packer.add(piece))
                spans.append(packer.end_content())
            send(packer.rest())
            for future in sending:
                future.result()
        finally:
            pool.shutdown(wait=False, cancel_futures=True)
        return spans

    def put(self, name: str, part: int, data: bytes) -> None:
        """Uploads one part of an artifact to the coordinators, and counts its bytes as relayed."""
        request = artifact_pb2.PutArtifactRequest(
            namespace=self.namespace, workflow=self.workflow, name=name, part=part, data=data
        )
        self.call(rpc.PutArtifact, request)
        with self._counting:
            self.traffic.sent_relayed += len(data)

    def read(self, span: Span) -> Iterator[bytes]:
        """Yields the bytes of a span. Raises NotFound, after it may have yielded damaged data."""
        digest = Digest()
        for part, offset, length in span.ranges():
            if self._last_part[:2] != (span.name, part):
                self._last_part = span.name, part, self._get(span.name, part)
            digest.update(data := self._last_part[2][offset : offset + length])
            yield data
        span.check(digest)

    def _get(self, name: str, part: int) -> bytes:
        """Returns one part of an artifact, from the inbox or else from a coordinator."""
        if self.inbox is not None and (data := self.inbox.get(name, part)) is not None:
            return data
        request = artifact_pb2.GetArtifactRequest(
            namespace=self.namespace, workflow=self.workflow, name=name, part=part
        )
        relayed: bytes = self.call(rpc.GetArtifact, request).data[:PART_BYTES]
        self.traffic.received_relayed += len(relayed)
        return relayed

    def delete(self, names: Sequence[str]) -> None:
        """Deletes the named artifacts from the local inbox and from the coordinators."""
        if self.inbox is not None:
            self.inbox.delete(names)
        for start in range(0, len(names), _NAMES_MAX):
            request = artifact_pb2.DeleteArtifactsRequest(
                namespace=self.namespace, workflow=self.workflow, names=names[start : start + _NAMES_MAX]
            )
            with contextlib.suppress(NotFound):
                self.call(rpc.DeleteArtifacts, request)
