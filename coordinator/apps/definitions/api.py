"""Implements AppService."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import aclosing
from functools import cache, partial
from typing import Any, Final

from google.protobuf.message import Message

from cloudless.api.v1 import app_pb2 as pb
from cloudless.api.v1.convert import fill, to_proto
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import history
from cloudless.coordinator.apps.core.history import TABLE, find_app, find_revision
from cloudless.coordinator.apps.core.members import resources_in
from cloudless.coordinator.apps.definitions import contents, rollback, update_api
from cloudless.coordinator.apps.definitions.applying import ALONE, Applying, Outcome
from cloudless.coordinator.apps.definitions.deleting import delete_app
from cloudless.coordinator.apps.definitions.images import pull_app_images
from cloudless.coordinator.apps.definitions.mounted_files import with_differences
from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.apps.definitions.status import status_with_routes, statuses_touched
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.ingress.backends import Backends
from cloudless.coordinator.rpc.access import in_metadata, in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.kind import KindHandlers, PutRequest
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method
from cloudless.coordinator.rpc.request_reading import expected_revision
from cloudless.coordinator.rpc.review import plan_message
from cloudless.coordinator.rpc.services.workload.admission import role_in
from cloudless.coordinator.rpc.staging import Stage, transact
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.resources.app.model import App, AppSpec, validate_app


class Apps(KindHandlers[App, AppSpec]):
    service = pb.DESCRIPTOR.services_by_name["AppService"]
    table = TABLE
    noun = "app"
    spec_type = AppSpec
    validate = staticmethod(validate_app)
    put_command = PutApp
    derived = staticmethod(statuses_touched)

    async def write(self, request: PutRequest, metadata: Metadata, spec: AppSpec) -> tuple[ApplyResult, State]:
        """Proposes a PutApp with the caller's role, keeping the stored app's Compose project label."""
        stored = self._backend.state.table(App).get((metadata.namespace, metadata.name))
        if stored is not None and (project := stored.metadata.labels.get(COMPOSE_PROJECT)):
            metadata = replace(metadata, labels={COMPOSE_PROJECT: project, **metadata.labels})  # see `members.belongs`
        command = PutApp(metadata, spec, expected_revision(request), role_in(current().caller, metadata.namespace))
        return await self._backend.write_or_dry_run(command, dry_run=request.dry_run)

    def renderer(self, state: State) -> Callable[[App], Message]:
        """Returns a function that converts an app into its API message with its derived status."""
        resources, backends = cache(partial(resources_in, state)), Backends(state)

        def render(app: App) -> Message:
            status = status_with_routes(backends, app, resources(app.metadata.namespace))
            app, status = with_differences(state, replace(app, history=history.judged_history(app)), status)
            message = to_proto(app, pb.App)
            fill(status, message.status)
            return message

        return render

    async def ApplyApp(self, request: pb.ApplyAppRequest, context: object) -> pb.ApplyAppResponse:
        key = namespace_or_default(request.metadata.namespace), request.metadata.name
        fields = await self._change(key, lambda stage: Applying(stage, request).run(), dry_run=request.dry_run)
        return pb.ApplyAppResponse(**fields)

    async def RollbackApp(self, request: pb.RollbackAppRequest, context: object) -> pb.RollbackAppResponse:
        key = self.key(request)

        def roll_back(stage: Stage) -> Awaitable[Outcome]:
            app = find_app(stage.state, *key)
            return rollback.roll_back(
                stage,
                app,
                request.number,
                reach=rollback.Reach.of(request),
                erase_data=request.erase_data,
                await_images=request.await_images,
            )

        return pb.RollbackAppResponse(**await self._change(key, roll_back, dry_run=request.dry_run))

    async def PullAppImages(
        self, request: pb.PullAppImagesRequest, context: object
    ) -> AsyncIterator[pb.PullAppImagesResponse]:
        async with aclosing(pull_app_images(self._backend, request)) as reports:
            async for report in reports:
                yield report

    async def GetAppContent(self, request: pb.GetAppContentRequest, context: object) -> pb.GetAppContentResponse:
        """Returns a revision, by default the current one, with its decrypted content."""
        state = self._backend.state
        app = self.find(state, request)
        revision = find_revision(app, request.number or app.current.number)
        content = contents.opened(state, Envelope.of(self._backend.keyring), app, revision)
        return pb.GetAppContentResponse(revision=to_proto(revision, pb.AppRevision), content=content)

    async def delete(self, request: pb.DeleteAppRequest, context: Any) -> Message:  # type: ignore[override]
        """Deletes the app and its resources in one transaction, or dry-runs that, and lists the changes."""
        write = partial(delete_app, namespace=self.key(request)[0], request=request)
        outcome, _ = await transact(self._backend, write, dry_run=request.dry_run)
        outcome = outcome or Outcome()
        return pb.DeleteAppResponse(changes=outcome.messages(), domains=outcome.warnings)

    async def _change(
        self, key: tuple[str, str], write: Callable[[Stage], Awaitable[Outcome]], *, dry_run: bool
    ) -> dict[str, Any]:
        """Runs `write` as one transaction, and returns the fields of the response. A retry of a call that has committed
        gets no list of changes."""
        outcome, state = await transact(self._backend, write, dry_run=dry_run, alone=ALONE)
        outcome = outcome or Outcome("updated")
        app = self.renderer(state)(find_app(state, *key))
        fields = {"app": app, "changed": outcome.changed, "changes": outcome.messages()}
        return fields | {"warnings": outcome.warnings, "plan": plan_message(outcome.findings)}


# The put and delete of every kind that an app can own need the same role.
SERVICERS: Final = (
    Apps.servicer(
        Method("ApplyApp", operate(in_metadata), WRITE, "POST /v1/apps/{name}:apply"),
        Method("RollbackApp", operate(in_namespace), WRITE, "POST /v1/apps/{name}:rollback"),
        Method("PullAppImages", operate(in_namespace), WRITE, "POST /v1/apps/{name}/images:pull"),
        Method("GetAppContent", operate(in_namespace), READ, "GET /v1/apps/{name}/content", audit=Audit.SECRET),
    ),
    *update_api.SERVICERS,
)
