"""WorkflowService."""

# ruff: noqa: N802 (gRPC names the handlers)

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any, Final

from cloudless.api.v1 import workflow_pb2
from cloudless.api.v1.convert import encode
from cloudless.coordinator.rpc import listing, watching
from cloudless.coordinator.rpc.access import (
    in_metadata,
    in_namespace,
    in_options,
    namespace_or_default,
    operate,
    view,
    view_visible,
)
from cloudless.coordinator.rpc.backend import Backend, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.collection import Collection
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.workflows.api.views import outline
from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version, find_version
from cloudless.coordinator.workflows.definitions.preparation import Preparation
from cloudless.coordinator.workflows.definitions.state import TABLE, DeleteWorkflow, StoredWorkflow
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import InvalidArgument, NotFound

_WORKFLOWS: Final = Collection.of(TABLE)
_VERSIONS_PER_PAGE: Final = 500
_NEWEST: Final = 2**63 - 1
_ALSO_PUT: Final = (
    "POST /v1/workflows?expected_revision=0",
    "POST /v1/workflows/validate?dry_run=true",
    "POST /v1/workflows/{name}/validate?dry_run=true",
)


class Workflows:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._preparation = Preparation(backend)

    async def PutWorkflow(self, request: Any, context: Any) -> Any:
        put, warnings = await self._preparation.command(request)
        if request.dry_run:
            result, state = self._backend.dry_run(put)
        else:
            result, state = await self._backend.write(put), self._backend.state
        # Another call may have deleted it already.
        workflow = state.table(StoredWorkflow).get((put.metadata.namespace, put.metadata.name))
        workflow = workflow or StoredWorkflow(put.metadata, put.spec, result.revision)
        return workflow_pb2.PutWorkflowResponse(workflow=_to_proto(workflow), changed=result.changed, warnings=warnings)

    async def GetWorkflow(self, request: Any, context: Any) -> Any:
        namespace, name = key = _key(request)
        workflow = self._backend.state.table(StoredWorkflow).get(key)
        if workflow is None:
            raise NotFound(f"workflow {name!r} was not found in namespace {namespace}", reason="WorkflowNotFound")
        return workflow_pb2.GetWorkflowResponse(workflow=_to_proto(workflow))

    async def ListWorkflows(self, request: Any, context: Any) -> Any:
        snapshot, options = self._backend.store.snapshot, request.options
        page = listing.page(
            _WORKFLOWS,
            snapshot.state,
            index=snapshot.index,
            query=listing.query(current(), options),
            page_size=options.page_size,
            page_token=options.page_token,
            render=_to_proto,
        )
        return workflow_pb2.ListWorkflowsResponse(
            workflows=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchWorkflows(self, request: Any, context: Any) -> AsyncIterator[Any]:
        query = listing.query(current(), request.options)
        async for event in watching.watch(self._backend.store, _WORKFLOWS, query, from_revision=request.from_revision):
            response = workflow_pb2.WatchWorkflowsResponse(revision=event.revision)
            if isinstance(event, watching.Present):
                response.workflow.CopyFrom(_to_proto(event.item))
            elif isinstance(event, watching.Gone):
                response.deleted_namespace, response.deleted_name = event.key[0], event.key[1]
            else:
                response.synced = True
            yield response

    async def DeleteWorkflow(self, request: Any, context: Any) -> Any:
        # The apply function decides whether the workflow exists, so a retry gets the result of the first attempt.
        await self._backend.write(DeleteWorkflow(*_key(request)))
        return workflow_pb2.DeleteWorkflowResponse()

    async def ListWorkflowVersions(self, request: Any, context: Any) -> Any:
        namespace, name = _key(request)
        token = request.page_token or str(_NEWEST)
        if not (token.isascii() and token.isdigit() and len(token) <= 19 and int(token) <= _NEWEST):
            raise InvalidArgument(
                "the page token is not valid", reason="InvalidPageToken", remedy="list from the start"
            )
        size = min(max(request.page_size, 0) or _VERSIONS_PER_PAGE, _VERSIONS_PER_PAGE)
        rows = await self._backend.store.tables.read(
            lambda view: view.query(
                "SELECT namespace, name, uid, generation, x'', x'', created_ms, author FROM workflow_versions "
                "WHERE namespace = ? AND name = ? AND uid < ? ORDER BY uid DESC LIMIT ?",
                (namespace, name, int(token), size + 1),
            )
        )
        if not rows and not request.page_token:
            raise NotFound(f"workflow {name!r} was not found in namespace {namespace}", reason="WorkflowNotFound")
        return workflow_pb2.ListWorkflowVersionsResponse(
            versions=[self._view(WorkflowVersion(*row)) for row in rows[:size]],
            next_page_token=str(rows[size - 1][2]) if len(rows) > size else "",
        )

    async def GetWorkflowVersion(self, request: Any, context: Any) -> Any:
        generation, uid = request.generation, request.version
        # A uid is unique, so it needs no name.
        namespace, name = (namespace_or_default(request.namespace), "") if uid and not request.name else _key(request)
        version = current_version(self._backend.state, namespace, name)
        if generation or uid:
            # A workflow that was deleted and applied again counts its generations from 1, so the newest one is meant.
            rows = await self._backend.store.tables.read(
                lambda view: view.query(
                    "SELECT namespace, name, uid, generation, graph, spec, created_ms, author "
                    "FROM workflow_versions WHERE namespace = ? AND ? IN ('', name) AND ? IN (0, generation) "
                    "AND uid BETWEEN ? AND ? ORDER BY uid DESC LIMIT 1",
                    (namespace, name, generation, uid, uid or _NEWEST),
                )
            )
            version = WorkflowVersion(*rows[0]) if rows else None
        if version is None:
            raise NotFound(
                f"workflow {namespace}/{name} has no such version",
                reason="VersionNotFound" if generation or uid else "WorkflowNotFound",
                remedy=f"list them with: cloudlessctl workflow versions {name} -n {namespace}",
            )
        return workflow_pb2.GetWorkflowVersionResponse(version=self._view(version))

    def _view(self, version: WorkflowVersion) -> Any:
        kept = find_version(self._backend.state, version.namespace, version.name, version.uid)
        return workflow_pb2.WorkflowVersionView(
            namespace=version.namespace,
            name=version.name,
            generation=version.generation,
            version=version.uid,
            created_at_ms=version.created_at_ms,
            current=kept is not None and not kept.retired,
            live_runs=kept.live_runs if kept else 0,
            spec=workflow_pb2.WorkflowSpec.FromString(version.spec) if version.spec else None,
            graph=version.graph,
            author=version.author,
            steps=outline(graph_of(version)) if version.graph else (),
        )


def _key(request: Any) -> tuple[str, str]:
    metadata = Metadata(request.name, namespace_or_default(request.namespace))
    refuse_violations(validate_metadata(metadata))
    return metadata.namespace, metadata.name


def _to_proto(workflow: StoredWorkflow) -> Any:
    """The two messages have the same wire format."""
    return workflow_pb2.Workflow.FromString(encode(workflow, workflow_pb2.StoredWorkflow))


SERVICERS: Final = (
    Servicer(
        workflow_pb2.DESCRIPTOR.services_by_name["WorkflowService"],
        Workflows,
        (
            Method("PutWorkflow", operate(in_metadata), WRITE, "PUT /v1/workflows/{name}", http_also=_ALSO_PUT),
            Method("GetWorkflow", view(in_namespace), READ, "GET /v1/workflows/{name}"),
            Method("ListWorkflows", view_visible(in_options), READ, "GET /v1/workflows"),
            Method("WatchWorkflows", view_visible(in_options), READ, "GET /v1/workflows:watch"),
            Method("DeleteWorkflow", operate(in_namespace), WRITE, "DELETE /v1/workflows/{name}"),
            Method("ListWorkflowVersions", view(in_namespace), READ, "GET /v1/workflows/{name}/versions"),
            Method("GetWorkflowVersion", view(in_namespace), READ, "GET /v1/workflows/{name}/versions/{generation}"),
        ),
    ),
)
