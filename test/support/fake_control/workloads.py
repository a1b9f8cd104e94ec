"""WorkloadService of `FakeControl`, except for the replica methods."""

from __future__ import annotations

# ruff: noqa: N802 (gRPC names the handlers)
from collections.abc import Iterator
from typing import Any

from cloudless.api.v1 import control_pb2, convert, types_pb2
from cloudless.core.rules import defaults, validation
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.errors import Conflict, InvalidArgument, NotFound
from cloudless.testing.fake_control.handlers import NOW_MS, Handlers, copy, visible


class WorkloadHandlers(Handlers):
    def _ApplyWorkloads(self, request: Any) -> Any:
        pairs = []
        for manifest in request.workloads:
            metadata, spec = defaults.apply(
                convert.from_proto(manifest.metadata, Metadata), convert.from_proto(manifest.spec, WorkloadSpec)
            )
            violations = validation.validate(metadata, spec)
            if violations:
                raise InvalidArgument("; ".join(map(str, violations)), reason="BadWorkload")
            pairs.append((metadata, spec))
        if len(pairs) > 500:
            raise InvalidArgument("too many workloads in one call", reason="BatchTooLarge")
        outcomes = [self._put(metadata, spec, dry_run=request.dry_run) for metadata, spec in pairs]
        return control_pb2.ApplyWorkloadsResponse(outcomes=outcomes)

    def _put(self, metadata: Metadata, spec: WorkloadSpec, *, dry_run: bool) -> Any:
        control, key = self._c, (metadata.namespace, metadata.name)
        if error := control.refused.get(key):
            return control_pb2.ApplyOutcome(
                namespace=key[0],
                name=key[1],
                error_code=error.code,
                error_message=error.message,
                error_reason=error.reason,
                error_remedy=error.remedy,
            )
        old = control.workloads.get(key)
        fresh = types_pb2.Workload(created_at_ms=NOW_MS - 60_000, updated_at_ms=NOW_MS - 60_000, generation=1)
        convert.fill(metadata, fresh.metadata)
        convert.fill(spec, fresh.spec)
        changed = "created"
        if old is not None:
            same = old.spec == fresh.spec and old.metadata == fresh.metadata
            changed = "unchanged" if same else "updated"
            fresh.generation = old.generation + (0 if same else 1)
        if not dry_run and changed != "unchanged":
            fresh.revision = control.revision + 1
            control.put("workload", f"{key[0]}/{key[1]}", fresh)
            control.emit(f"workload.{changed}", f"workload/{key[0]}/{key[1]}", changed, namespace=key[0])
            control.place(fresh)
        return control_pb2.ApplyOutcome(namespace=key[0], name=key[1], changed=changed, revision=control.revision)

    def _workload(self, namespace: str, name: str) -> Any:
        found = self._c.workloads.get((namespace or "default", name))
        if found is None:
            message = f"workload {name!r} was not found in namespace {namespace or 'default'}"
            raise NotFound(message, reason="WorkloadNotFound")
        return found

    def _GetWorkload(self, request: Any) -> Any:
        return control_pb2.GetWorkloadResponse(workload=self._workload(request.namespace, request.name))

    def _ListWorkloads(self, request: Any) -> Any:
        rows = [
            item
            for (namespace, _), item in sorted(self._c.workloads.items())
            if visible(request.options, namespace, item.metadata.labels)
        ]
        page, token = self._page(rows, request.options)
        return control_pb2.ListWorkloadsResponse(workloads=page, next_page_token=token, revision=self._c.revision)

    def _UpdateWorkload(self, request: Any) -> Any:
        before = self._workload(request.metadata.namespace, request.metadata.name)
        if request.HasField("expected_revision") and request.expected_revision != before.revision:
            raise Conflict("the workload has changed since", reason="RevisionConflict")
        metadata, spec = defaults.apply(
            convert.from_proto(request.metadata, Metadata), convert.from_proto(request.spec, WorkloadSpec)
        )
        self._put(metadata, spec, dry_run=False)
        return control_pb2.UpdateWorkloadResponse(workload=self._workload(metadata.namespace, metadata.name))

    def _DeleteWorkload(self, request: Any) -> Any:
        self._workload(request.namespace, request.name)
        for key, replica in list(self._c.replicas.items()):
            if (replica.namespace, replica.workload) == (request.namespace, request.name):
                self._c.put("replica", key, None)
        self._c.put("workload", f"{request.namespace}/{request.name}", None)
        return control_pb2.DeleteWorkloadResponse()

    def _ScaleWorkload(self, request: Any) -> Any:
        workload = self._workload(request.namespace, request.name)
        workload.spec.replicas = request.replicas
        self._c.place(workload)
        return control_pb2.ScaleWorkloadResponse(workload=workload)

    def _RestartWorkload(self, request: Any) -> Any:
        workload = self._workload(request.namespace, request.name)
        workload.generation += 1
        self._c.place(workload)
        return control_pb2.RestartWorkloadResponse(workload=workload)

    def _ExplainPlacement(self, request: Any) -> Any:
        """Places one more replica like the last one: on the same node, or nowhere for the same reasons."""
        workload = self._workload(request.namespace, request.name)
        key = (workload.metadata.namespace, workload.metadata.name)
        mine = [r for _, r in sorted(self._c.replicas.items()) if (r.namespace, r.workload) == key]
        answer = control_pb2.ExplainPlacementResponse(weights={"locality": 0.3, "reliability": 0.25})
        if mine:
            answer.decision.CopyFrom(mine[-1].placement)
            if not answer.decision.node_id:
                answer.remedies.extend(self._c.remedies)
        return answer

    def WatchWorkloads(self, request: Any, context: Any) -> Iterator[Any]:
        control = self._c
        control.start_stream("WatchWorkloads", request, context)

        def shown(namespace: str, name: str, labels: Any) -> bool:
            return request.name in ("", name) and visible(request.options, namespace, labels)

        start = request.from_revision
        if not start:
            with control.lock:
                start = control.revision
                rows = [copy(item) for _, item in sorted(control.workloads.items())]
            for item in rows:
                if shown(item.metadata.namespace, item.metadata.name, item.metadata.labels):
                    yield control_pb2.WatchWorkloadsResponse(workload=item)
            yield control_pb2.WatchWorkloadsResponse(synced=True, revision=start)
        for revision, key, item in control.changes("workload", start, context):
            namespace, name = key.split("/", 1)
            if item is None and shown(namespace, name, {}):
                yield control_pb2.WatchWorkloadsResponse(
                    deleted_namespace=namespace, deleted_name=name, revision=revision
                )
            elif item is not None and shown(namespace, name, item.metadata.labels):
                yield control_pb2.WatchWorkloadsResponse(workload=item, revision=revision)
