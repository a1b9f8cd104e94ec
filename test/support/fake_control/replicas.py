"""Replicas of `FakeControl`: list, logs and exec."""

from __future__ import annotations

# ruff: noqa: N802 (gRPC names the handlers)
from collections.abc import Iterator
from typing import Any

from cloudless.api.v1 import control_pb2, session_pb2
from cloudless.errors import Unavailable
from cloudless.testing.fake_control.handlers import Handlers, by_prefix, copy, refuse, visible


class ReplicaHandlers(Handlers):
    def _replicas(self, request: Any) -> list[Any]:
        return [item for _, item in sorted(self._c.replicas.items()) if self._replica_shown(request, item)]

    def _replica_shown(self, request: Any, item: Any) -> bool:
        workload = self._c.workloads.get((item.namespace, item.workload))
        labels = workload.metadata.labels if workload is not None else {}
        return (
            request.workload in ("", item.workload)
            and request.node_id in ("", item.node_id)
            and visible(request.options, item.namespace, labels)
        )

    def _ListReplicas(self, request: Any) -> Any:
        page, token = self._page(self._replicas(request), request.options)
        return control_pb2.ListReplicasResponse(replicas=page, next_page_token=token, revision=self._c.revision)

    def _GetReplica(self, request: Any) -> Any:
        return control_pb2.GetReplicaResponse(replica=self._replica(request.id))

    def _replica(self, text: str) -> Any:
        return by_prefix(self._c.replicas, text, "replica")

    def WatchReplicas(self, request: Any, context: Any) -> Iterator[Any]:
        control = self._c
        control.start_stream("WatchReplicas", request, context)
        start = request.from_revision
        if not start:
            with control.lock:
                start = control.revision
                rows = [copy(item) for item in self._replicas(request)]
            for item in rows:
                yield control_pb2.WatchReplicasResponse(replica=item)
            yield control_pb2.WatchReplicasResponse(synced=True, revision=start)
        for revision, key, item in control.changes("replica", start, context):
            if item is None:
                yield control_pb2.WatchReplicasResponse(deleted_id=key, revision=revision)
            elif self._replica_shown(request, item):
                yield control_pb2.WatchReplicasResponse(replica=item, revision=revision)

    def Logs(self, request: Any, context: Any) -> Iterator[Any]:
        control = self._c
        control.start_stream("Logs", request, context)
        data = control.logs.get(request.replica_id)
        if data is None:
            refuse(context, Unavailable(f"node of {request.replica_id} is not connected", reason="NodeUnreachable"))
            return
        lines = data.splitlines(keepends=True)
        if request.tail_lines >= 0:
            lines = lines[len(lines) - min(request.tail_lines, len(lines)) :]
        if control.log_breaks:
            for line in lines[: control.log_breaks.popleft()]:
                yield control_pb2.LogsResponse(data=line)
            refuse(context, Unavailable("the coordinator stops", reason="ShuttingDown"))
            return
        for line in lines:  # split in the middle of a line, the hardest case for the client
            yield control_pb2.LogsResponse(data=line[:3])
            yield control_pb2.LogsResponse(data=line[3:])

    def Copy(self, requests: Iterator[Any], context: Any) -> Iterator[Any]:
        """Supports only copies out of a replica."""
        start = next(requests).start
        self._c.start_stream("Copy", start, context)
        yield control_pb2.CopyResponse(started=True)
        yield control_pb2.CopyResponse(data=self._c.archives[start.replica_id])
        yield control_pb2.CopyResponse(data_end=True)
        left_out = self._c.left_out
        yield control_pb2.CopyResponse(report=session_pb2.CopyReport(left_out=left_out, left_out_count=len(left_out)))

    def Exec(self, requests: Iterator[Any], context: Any) -> Iterator[Any]:
        first = next(requests)
        self._c.start_stream("Exec", first, context)
        self._c.executed.append(first)

        def recorded() -> Iterator[Any]:
            for request in requests:
                self._c.executed.append(request)
                yield request

        yield from self._c.program(first.start, recorded())
