"""Writes, reads and watches workloads for WorkloadService."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Coroutine, Iterable
from functools import lru_cache
from typing import Any, Final

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import spec_pb2, types_pb2
from cloudless.api.v1.convert import decode, encode, fill, from_proto, to_proto
from cloudless.changes.owners import is_owned
from cloudless.coordinator.core.commands import EXISTS, DeleteWorkload, PutWorkload, RestartWorkload, ScaleWorkload
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import Named
from cloudless.coordinator.rpc.backend import Backend, BaseHandlers, refuse_violations
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.interceptors.audit import record_refusal
from cloudless.coordinator.rpc.records import listing, watching
from cloudless.coordinator.rpc.records.collection import WORKLOADS
from cloudless.coordinator.rpc.request_reading import read
from cloudless.coordinator.rpc.services import compose_values
from cloudless.coordinator.rpc.services.stakes import refuse_erasure
from cloudless.coordinator.rpc.services.workload.admission import Admissions
from cloudless.coordinator.workloads.core.autoscaling.targets import with_autoscaled_count
from cloudless.coordinator.workloads.core.records.resources import template_of
from cloudless.coordinator.workloads.core.records.start_order import waves
from cloudless.coordinator.workloads.core.views import workload_view
from cloudless.core import stored_defaults
from cloudless.core.model import Workload, WorkloadRecord
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.rules import defaults, validation
from cloudless.core.rules.stateful import ordinal_name_violations
from cloudless.core.secret import SecretRecord
from cloudless.core.spec import Metadata, WorkloadSpec, WorkloadType
from cloudless.core.syntax.labels import COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.core.translated import image_volumes
from cloudless.core.translated.registry_logins import with_logins
from cloudless.core.violations import Violation
from cloudless.errors import AlreadyExists, CloudlessError, Conflict, InvalidArgument, NotFound, Unavailable
from cloudless.request_size import WORKLOAD_BYTES_MAX

BATCH_MAX: Final = 500
_STARTS_PER_TURN: Final = 32
_REVISION_MISMATCH: Final = "RevisionMismatch"  # the reason that apply gives
_CACHED_SPECS: Final = 512
_CACHED_BYTES_MAX: Final = 4096


@quick_frozen
class Manifest:
    """Holds the requested metadata and spec, from any message that has those fields."""

    metadata: Metadata = Metadata()
    spec: WorkloadSpec = WorkloadSpec()


@quick_frozen
class Update:
    """Mirrors an UpdateWorkloadRequest."""

    metadata: Metadata = Metadata()
    spec: WorkloadSpec = WorkloadSpec()
    expected_revision: int | None = None
    erase_data: bool = False


@quick_frozen
class ChangeResponse:
    """Holds the response to any change of one workload."""

    workload: Workload = Workload()


class Workloads(BaseHandlers):
    _admissions: Admissions

    async def CreateWorkload(self, request: pb.CreateWorkloadRequest, context: object) -> pb.CreateWorkloadResponse:
        """Creates the workload after admission, and raises AlreadyExists if its name is taken."""
        metadata, spec = await read(request, _parse_create, self._backend.state)
        try:
            put = PutWorkload(metadata, spec, expected_revision=0)
            result = await self._admissions.write(put, metadata.namespace)
        except Conflict as error:
            if error.reason != _REVISION_MISMATCH:
                raise
            raise AlreadyExists(
                f"workload {metadata.name!r} exists in namespace {metadata.namespace}",
                reason="WorkloadExists",
                remedy="update or apply it, or choose another name",
            ) from None
        key = metadata.namespace, metadata.name
        return to_proto(changed(self._backend.state, key, result), pb.CreateWorkloadResponse)

    async def UpdateWorkload(
        self, request: pb.UpdateWorkloadRequest | Update, context: object
    ) -> pb.UpdateWorkloadResponse | ChangeResponse:
        """Updates a workload. It takes an `Update` and returns a `ChangeResponse`, or takes and returns protobuf
        messages."""
        state = self._backend.state
        asked, metadata, spec = (
            _updated(request, state) if isinstance(request, Update) else await read(request, _updated, state)
        )
        key = metadata.namespace, metadata.name
        # Apply checks EXISTS, because the workload may be deleted meanwhile, or created by an earlier attempt.
        expected = EXISTS if asked.expected_revision is None else asked.expected_revision
        put = _merged(self._backend, PutWorkload(metadata, spec, expected))
        try:
            result = await self._admissions.write(put, metadata.namespace, erase_data=asked.erase_data)
        except NotFound:
            raise _not_found(*key) from None
        except Conflict as error:
            if error.reason == _REVISION_MISMATCH and key not in self._backend.state.workloads:
                raise _not_found(*key) from None
            raise
        answer = changed(self._backend.state, key, result)
        return answer if asked is request else to_proto(answer, pb.UpdateWorkloadResponse)

    async def ApplyWorkloads(self, request: pb.ApplyWorkloadsRequest, context: object) -> pb.ApplyWorkloadsResponse:
        """Writes or dry-runs the workloads separately, dependencies first, and returns each one's outcome."""
        puts = [_merged(self._backend, put) for put in await read(request, puts_of, self._backend.state)]
        if request.dry_run:
            outcomes = await _dry_run(self._backend, self._admissions, puts, erase_data=request.erase_data)
        else:
            outcomes = [None] * len(puts)
            # A dependent that was written first would find the old generation of its dependency ready, and start.
            for wave in waves([(put.metadata, put.spec) for put in puts]):
                writes = (
                    self._apply(puts[number], puts, suffix=f"/{number}", erase_data=request.erase_data)
                    for number in wave
                )
                for number, outcome in zip(
                    wave, await asyncio.gather(*await _start_tasks(writes), return_exceptions=True), strict=True
                ):
                    if isinstance(outcome, BaseException):
                        raise outcome
                    outcomes[number] = outcome
        return pb.ApplyWorkloadsResponse(outcomes=outcomes)

    async def DeleteWorkload(self, request: pb.DeleteWorkloadRequest, context: object) -> pb.DeleteWorkloadResponse:
        namespace, name = listing.checked_key("workload", request)
        deletion = DeleteWorkload(namespace=namespace, name=name)
        if not request.erase_data and not self._backend.remembers():
            await refuse_erasure(self._backend, deletion)
        await self._backend.write(deletion)
        return pb.DeleteWorkloadResponse()

    async def ScaleWorkload(self, request: pb.ScaleWorkloadRequest, context: object) -> pb.ScaleWorkloadResponse:
        namespace, name = listing.checked_key("workload", request)
        refuse_violations(validation.validate_replicas(request.replicas, "replicas"))
        record = self._backend.state.workloads.get((namespace, name))
        if record is not None and not self._backend.remembers():
            refuse_violations(validation.validate_scale(record.spec, request.replicas))
        scale = ScaleWorkload(namespace=namespace, name=name, replicas=request.replicas)
        result = await self._admissions.write(scale, namespace, erase_data=request.erase_data)
        return to_proto(changed(self._backend.state, (namespace, name), result), pb.ScaleWorkloadResponse)

    async def RestartWorkload(self, request: pb.RestartWorkloadRequest, context: object) -> pb.RestartWorkloadResponse:
        namespace, name = listing.checked_key("workload", request)
        record = self._backend.state.workloads.get((namespace, name))
        refuse_violations(_owned_by_workflow(record))
        restart = RestartWorkload(namespace=namespace, name=name)
        result = await self._admissions.write(restart, namespace, erase_data=request.erase_data)
        return to_proto(changed(self._backend.state, (namespace, name), result), pb.RestartWorkloadResponse)

    async def GetWorkload(self, request: pb.GetWorkloadRequest, context: object) -> pb.GetWorkloadResponse:
        """Returns the workload with its status, hiding the values of a Compose project where required."""
        state, answer = self._backend.state, pb.GetWorkloadResponse()
        record = find_workload(state, request)
        fill(workload_view(state, record), answer.workload)
        if compose_values.are_hidden(record.metadata):
            compose_values.hide_workload(answer.workload)
        return answer

    async def ListWorkloads(self, request: pb.ListWorkloadsRequest, context: object) -> pb.ListWorkloadsResponse:
        snapshot, query = self._backend.store.snapshot, listing.query(current(), request.options)
        page = listing.page(
            WORKLOADS, snapshot, query, request.options, lambda record: _to_proto(snapshot.state, record)
        )
        return pb.ListWorkloadsResponse(
            workloads=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchWorkloads(
        self, request: pb.WatchWorkloadsRequest, context: object
    ) -> AsyncIterator[pb.WatchWorkloadsResponse]:
        name = request.name
        query = listing.query(current(), request.options, where=lambda r: not name or r.metadata.name == name)
        events = watching.watch(self._backend.store, WORKLOADS, query, from_revision=request.from_revision)
        async for event in events:
            if isinstance(event, watching.Present):
                yield pb.WatchWorkloadsResponse(workload=_to_proto(event.state, event.item), revision=event.revision)
            else:
                yield pb.WatchWorkloadsResponse(**event.fields())

    async def _apply(
        self, put: PutWorkload, beside: list[PutWorkload], *, suffix: str, erase_data: bool
    ) -> pb.ApplyOutcome:
        """Writes one put and returns its outcome. Raises Unavailable, after which the client retries the whole call and
        gets the cached results of the completed puts."""
        try:
            result = await self._admissions.write(
                put, put.metadata.namespace, suffix=suffix, erase_data=erase_data, beside=beside
            )
        except Unavailable:
            raise
        except CloudlessError as error:
            record_refusal(put, error)
            return _refused(put, error)
        return _accepted(put, result)


def _merged(backend: Backend, put: PutWorkload) -> PutWorkload:
    """Returns the put with its metadata merged by the planner, if the stored workload has an owner."""
    stored = backend.state.workloads.get((put.metadata.namespace, put.metadata.name))
    if stored is None or not is_owned(stored.metadata):
        return put
    return replace(put, metadata=backend.merged("Workload", put.metadata, put.spec)[0])


def changed(state: State, key: tuple[str, str], result: ApplyResult) -> ChangeResponse:
    """Returns the response to a successful change, with the current workload. If it has been deleted since, returns a
    stub: NotFound would imply that the change failed."""
    record = state.workloads.get(key)
    if record is not None:
        return ChangeResponse(workload_view(state, record))
    namespace, name = key
    return ChangeResponse(Workload(Metadata(name, namespace), revision=result.revision, deleting=True))


def find_workload(state: State, request: Named) -> WorkloadRecord:
    """Returns the workload that the request names, and raises NotFound if there is none."""
    key = listing.checked_key("workload", request)
    if (record := state.workloads.get(key)) is None:
        raise _not_found(*key)
    return record


def _not_found(namespace: str, name: str) -> NotFound:
    return listing.not_found("workload", name, namespace)


def _to_proto(state: State, record: WorkloadRecord) -> types_pb2.Workload:
    """Converts the workload to its message, masking Compose values that the caller may not see."""
    message = to_proto(workload_view(state, record), types_pb2.Workload)
    if compose_values.are_hidden(record.metadata):
        compose_values.hide_workload(message)
    return message


async def _start_tasks(calls: Iterable[Coroutine[object, object, object]]) -> list[asyncio.Task[object]]:
    """Starts a few tasks per loop iteration, because each one runs for a while before its first await."""
    tasks = []
    for call in calls:
        tasks.append(asyncio.create_task(call))
        if len(tasks) % _STARTS_PER_TURN == 0:
            await asyncio.sleep(0)
    return tasks


def _parse_create(request: pb.CreateWorkloadRequest, state: State) -> tuple[Metadata, WorkloadSpec]:
    """Returns the request's metadata and spec with defaults filled in, and raises on any violation."""
    metadata, spec, violations = _with_defaults(from_proto(request, Manifest), state)
    refuse_violations(violations)
    return metadata, spec


def _updated(request: pb.UpdateWorkloadRequest | Update, state: State) -> tuple[Update, Metadata, WorkloadSpec]:
    """Returns an update request with its defaulted metadata and spec. Raises InvalidArgument for its violations."""
    asked = request if isinstance(request, Update) else from_proto(request, Update)
    metadata, spec, violations = _with_defaults(asked, state, updating=True)
    if violations:
        refuse_violations(violations)
    return asked, metadata, spec


def _with_defaults(
    asked: Manifest | Update, state: State, *, updating: bool = False
) -> tuple[Metadata, WorkloadSpec, tuple[Violation, ...]]:
    """Returns the requested workload with its defaults, and all its violations. When `updating`, an existing workload's
    names are not validated again."""
    metadata = defaults.metadata_of(asked.metadata)
    data = encode(asked.spec, spec_pb2.WorkloadSpec)
    small = len(data) <= _CACHED_BYTES_MAX
    spec, spec_violations = (_cached_spec if small else _spec)(data)
    if COMPOSE_PROJECT in metadata.labels:
        spec = with_logins(metadata, spec, lambda name: (metadata.namespace, name) in state.table(SecretRecord))
    stored = state.workloads.get((metadata.namespace, metadata.name))
    if stored is not None:
        spec = stored_defaults.kept(
            metadata, spec, asked=asked.spec, stored=stored.spec, stored_metadata=stored.metadata
        )
        spec = with_autoscaled_count(state, stored, spec)
    if COMPOSE_SERVICE in metadata.labels and _gets_image_volumes(stored, spec):
        spec = image_volumes.with_keeping(spec, keep=True)
    if updating and stored is not None and not metadata.annotations:
        violations = validation.validate_labels(metadata.labels, "metadata.labels") + spec_violations
    else:
        violations = validation.validate_metadata(metadata) + spec_violations
    violations += tuple(ordinal_name_violations(metadata.name, spec))
    violations = (*_owned_by_workflow(stored), *violations)
    if small and not violations and not metadata.annotations:
        return metadata, spec, ()  # names and labels alone do not make a request large
    size_bytes = len(encode(asked.metadata, spec_pb2.Metadata)) + len(data)
    if size_bytes > WORKLOAD_BYTES_MAX:
        large = Violation("spec", f"the workload has {size_bytes} bytes", f"use at most {WORKLOAD_BYTES_MAX}")
        violations = (large, *violations)
    return metadata, spec, violations


def _gets_image_volumes(stored: WorkloadRecord | None, spec: WorkloadSpec) -> bool:
    """Returns whether a Compose service gets volumes for its image's VOLUMEs. Adding them must not replace its
    replicas."""
    if spec.type is not WorkloadType.SERVICE:
        return False
    return stored is None or template_of(stored.spec) != template_of(spec)


def _owned_by_workflow(record: WorkloadRecord | None) -> tuple[Violation, ...]:
    """Returns a violation if the workload runs a workflow's step or batch, and so cannot be changed."""
    if record is not None and record.spec.step is not None:
        what = f"this job runs a step of workflow run {record.spec.step.run}, and cannot be changed"
    elif record is not None and record.spec.batch is not None:
        what = f"this workload runs a batch of workflow {record.spec.batch.workflow}, and cannot be changed"
    else:
        return ()
    return (Violation("metadata.name", what, "choose another name, or cancel or rerun the run"),)


def _spec(data: bytes) -> tuple[WorkloadSpec, tuple[Violation, ...]]:
    """Decodes a spec and fills in its defaults. Returns it with its violations."""
    spec = defaults.spec_of(decode(data, WorkloadSpec, spec_pb2.WorkloadSpec))
    return spec, validation.validate_spec(spec)


# Cached, because writes often repeat the workload's own spec or another workload's.
_cached_spec = lru_cache(_CACHED_SPECS)(_spec)


def puts_of(request: pb.ApplyWorkloadsRequest | pb.PlanWorkloadsRequest, state: State) -> list[PutWorkload]:
    """Returns the put commands for a batch. One invalid workload rejects the whole batch before anything is
    proposed."""
    if len(request.workloads) > BATCH_MAX:
        raise InvalidArgument(
            f"{len(request.workloads)} workloads in one call; at most {BATCH_MAX}",
            reason="BatchTooLarge",
            remedy="split it",
        )
    puts: list[PutWorkload] = []
    violations: list[Violation] = []
    for number, workload in enumerate(request.workloads):
        metadata, spec, found = _with_defaults(from_proto(workload, Manifest), state)
        violations += (Violation(f"workloads[{number}].{v.path}", v.message, v.remedy) for v in found)
        puts.append(PutWorkload(metadata, spec))
    names = Counter((put.metadata.namespace, put.metadata.name) for put in puts)
    violations += (
        Violation("workloads", f"{namespace}/{name} is given {times} times", "give each workload once")
        for (namespace, name), times in names.items()
        if times > 1
    )
    refuse_violations(violations)
    return puts


async def _dry_run(backend: Backend, admissions: Admissions, puts: list[PutWorkload], *, erase_data: bool) -> list[Any]:
    """Applies each put to the current state without storing it, and returns the outcomes."""

    async def outcome(put: PutWorkload) -> pb.ApplyOutcome:
        """Runs admission and a dry run for one workload, and returns its accepted or refused outcome."""
        try:
            put = await admissions.decided(backend.state, put, put.metadata.namespace, puts)
            if not erase_data:
                await refuse_erasure(backend, put)
            return _accepted(put, backend.dry_run(put)[0])
        except CloudlessError as error:
            return _refused(put, error)

    return list(await asyncio.gather(*await _start_tasks(map(outcome, puts))))


def _accepted(put: PutWorkload, result: ApplyResult) -> pb.ApplyOutcome:
    """Returns the outcome message for a workload that was written, with its change and revision."""
    return pb.ApplyOutcome(
        namespace=put.metadata.namespace, name=put.metadata.name, changed=result.changed, revision=result.revision
    )


def _refused(put: PutWorkload, error: CloudlessError) -> pb.ApplyOutcome:
    """Returns the outcome message for a workload that was refused, with the error's fields."""
    return pb.ApplyOutcome(
        namespace=put.metadata.namespace,
        name=put.metadata.name,
        error_code=error.code,
        error_message=error.message,
        error_reason=error.reason,
        error_remedy=error.remedy,
    )
