"""Implements WorkflowService."""

from collections.abc import Callable
from typing import Any, Final

from google.protobuf.message import Message

from cloudless.api.v1 import workflow_pb2 as pb
from cloudless.api.v1.convert import encode, from_proto
from cloudless.coordinator.access.secrets.state import DeleteSecret
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import Named, in_namespace, namespace_or_default, view
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.kind import KindHandlers, PutRequest
from cloudless.coordinator.rpc.method import READ, Method
from cloudless.coordinator.workflows.api.views import outline
from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version, find_version
from cloudless.coordinator.workflows.definitions.preparation import WorkflowAdmission
from cloudless.coordinator.workflows.definitions.state import TABLE, DeleteWorkflow, StoredWorkflow
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.starts import version_in
from cloudless.coordinator.workflows.sources.status import Sources
from cloudless.coordinator.workflows.triggers.schedules import stored_state
from cloudless.coordinator.workloads.image_resolution import current_images
from cloudless.core import batch_variables
from cloudless.core.replacing import replace
from cloudless.core.secret import SecretRecord
from cloudless.errors import InvalidArgument, NotFound
from cloudless.resources.workflow.model import WorkflowSpec

_VERSIONS_PER_PAGE: Final = 500
_NEWEST: Final = 2**63 - 1


class Workflows(KindHandlers[StoredWorkflow, bytes]):
    service = pb.DESCRIPTOR.services_by_name["WorkflowService"]
    table = TABLE
    noun = "workflow"
    delete_command = DeleteWorkflow
    more_put_routes = (
        "POST /v1/workflows?expected_revision=0",
        "POST /v1/workflows/validate?dry_run=true",
        "POST /v1/workflows/{name}/validate?dry_run=true",
    )

    def __init__(self, backend: Backend) -> None:
        super().__init__(backend)
        self._admission = WorkflowAdmission(backend)

    async def put(self, request: PutRequest, context: Any) -> Message:
        """Admits and stores or dry-runs the workflow, and returns it with the admission's warnings."""
        put, warnings = await self._admission.command(request)
        put = replace(put, metadata=self._backend.merged("Workflow", put.metadata, put.spec)[0])
        result, state = await self._backend.write_or_dry_run(put, dry_run=request.dry_run)
        response: pb.PutWorkflowResponse = await self.put_response(put.metadata, put.spec, result, state)
        response.warnings.extend(warnings)
        if isinstance(request, pb.PutWorkflowRequest) and request.resolve_images:
            jobs = [step.job for step in from_proto(request.spec, WorkflowSpec).steps if step.job]
            response.images.update(await current_images(self._backend, put.metadata.namespace, jobs))
        return response

    async def delete(self, request: Named, context: Any) -> Message:
        """Deletes the workflow and, if it is a batch, its user's variables. A repeat deletes those too."""
        try:
            return await super().delete(request, context)
        finally:
            (namespace, name), state = self.key(request), self._backend.state
            record = state.table(SecretRecord).get((namespace, batch_variables.secret_of(name)))
            is_gone = (namespace, name) not in state.table(StoredWorkflow)
            if is_gone and record is not None and batch_variables.AUDIENCE in record.secret.audiences:
                await self._backend.write(DeleteSecret(namespace, record.secret.metadata.name), suffix="/variables")

    def renderer(self, state: State) -> Callable[[StoredWorkflow], Message]:
        """Returns a function that converts a workflow to its message, with its pause state and source."""
        sources = Sources(state)

        def render(workflow: StoredWorkflow) -> Message:
            message = pb.Workflow.FromString(encode(workflow, pb.StoredWorkflow))  # they have the same wire format
            version = current_version(state, workflow.metadata.namespace, workflow.metadata.name)
            message.paused = version is not None and bool(stored_state(state, version).paused_by)
            if source := sources.of(workflow.metadata.namespace, workflow.metadata.name):
                message.source.CopyFrom(source)
            return message

        return render

    async def ListWorkflowVersions(
        self, request: pb.ListWorkflowVersionsRequest, context: object
    ) -> pb.ListWorkflowVersionsResponse:
        """Returns a page of the workflow's versions, newest first, without their graphs and specs."""
        namespace, name = self.key(request)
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
            raise self.not_found(namespace, name)
        return pb.ListWorkflowVersionsResponse(
            versions=[self._view(WorkflowVersion(*row)) for row in rows[:size]],
            next_page_token=str(rows[size - 1][2]) if len(rows) > size else "",
        )

    async def GetWorkflowVersion(
        self, request: pb.GetWorkflowVersionRequest, context: object
    ) -> pb.GetWorkflowVersionResponse:
        """Returns the version with the generation or uid, or else the current one; raises NotFound if none."""
        generation, uid = request.generation, request.version
        # A uid is unique, so it needs no name.
        namespace, name = (
            (namespace_or_default(request.namespace), "") if uid and not request.name else self.key(request)
        )
        version = None if generation or uid else version_in(self._backend.state, namespace, name)
        if version is None:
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
                reason="VersionNotFound",
                remedy=f"list them with: cloudlessctl workflow versions {name} -n {namespace}",
            )
        return pb.GetWorkflowVersionResponse(version=self._view(version))

    def _view(self, version: WorkflowVersion) -> pb.WorkflowVersionView:
        """Converts a workflow version to its message, with its live run count and step outline."""
        kept = find_version(self._backend.state, version.namespace, version.name, version.uid)
        return pb.WorkflowVersionView(
            namespace=version.namespace,
            name=version.name,
            generation=version.generation,
            version=version.uid,
            created_at_ms=version.created_at_ms,
            current=kept is not None and not kept.retired,
            live_runs=kept.live_runs if kept else 0,
            spec=pb.WorkflowSpec.FromString(version.spec) if version.spec else None,
            graph=version.graph,
            author=version.author,
            steps=outline(graph_of(version)) if version.graph else (),
        )


SERVICERS: Final = (
    Workflows.servicer(
        Method("ListWorkflowVersions", view(in_namespace), READ, "GET /v1/workflows/{name}/versions"),
        Method("GetWorkflowVersion", view(in_namespace), READ, "GET /v1/workflows/{name}/versions/{generation}"),
    ),
)
