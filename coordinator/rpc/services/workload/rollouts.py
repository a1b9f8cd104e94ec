"""Implements rollout control, revision history and manually started runs for WorkloadService."""

from dataclasses import dataclass

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.core.commands import ControlRollout, StartRun
from cloudless.coordinator.rpc.access import Named, namespace_or_default
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.services import compose_values
from cloudless.coordinator.rpc.services.workload.admission import Admissions
from cloudless.coordinator.rpc.services.workload.workloads import changed, find_workload
from cloudless.coordinator.workloads.core.generations import failure_of, with_failure
from cloudless.core.model import JobRun, RolloutAction, RunPhase, WorkloadRecord
from cloudless.core.spec import Metadata
from cloudless.errors import InvalidArgument


@dataclass(frozen=True, slots=True)
class _RolloutRequest:
    action: RolloutAction | None = None


class Rollouts(BaseHandlers):
    _admissions: Admissions

    async def ControlRollout(self, request: pb.ControlRolloutRequest, context: object) -> pb.ControlRolloutResponse:
        """Pauses, resumes, promotes or undoes a workload's rollout, and returns the workload."""
        namespace, name = self._named(request)
        action = from_proto(request, _RolloutRequest).action
        if action is None:
            raise InvalidArgument(
                "action is required", reason="FieldRequired", remedy="use PAUSE, RESUME, PROMOTE or UNDO"
            )
        if request.to_generation < 0 or (request.to_generation and action is not RolloutAction.UNDO):
            raise InvalidArgument(
                "to_generation must not be negative, and is valid only for an undo", reason="BadGeneration"
            )
        command = ControlRollout(namespace, name, action, request.to_generation)
        result = await self._admissions.write(command, namespace, erase_data=request.erase_data)
        return to_proto(changed(self._backend.state, (namespace, name), result), pb.ControlRolloutResponse)

    async def ListRevisions(self, request: pb.ListRevisionsRequest, context: object) -> pb.ListRevisionsResponse:
        """Returns the workload's revision history with any current failure, hiding Compose values if due."""
        record = find_workload(self._backend.state, request)
        record = with_failure(record, failure_of(self._backend.state, record))
        revisions = [to_proto(revision, types_pb2.WorkloadRevision) for revision in record.history]
        if compose_values.are_hidden(record.metadata):
            for revision in revisions:
                compose_values.hide_spec(revision.spec)
        return pb.ListRevisionsResponse(revisions=revisions)

    async def StartRun(self, request: pb.StartRunRequest, context: object) -> pb.StartRunResponse:
        namespace, name = self._named(request)
        result = await self._backend.write(StartRun(namespace, name))
        # If the workload has been deleted since, only the run's number is known.
        record = self._backend.state.workloads.get((namespace, name)) or WorkloadRecord(Metadata(name, namespace))
        run = run_started(record, result.message)
        return pb.StartRunResponse(run=to_proto(run, types_pb2.JobRun))

    def _named(self, request: Named) -> tuple[str, str]:
        """Returns the namespace and name of an existing workload. A retry skips the check, and gets its first
        result."""
        if not self._backend.remembers():
            find_workload(self._backend.state, request)
        return namespace_or_default(request.namespace), request.name


def run_started(record: WorkloadRecord, number: str) -> JobRun:
    """Returns the run with the number in the apply result. It is reconstructed if it has already left the history."""
    wanted = int(number) if number.isascii() and number.isdigit() else record.last_run
    known = next((run for run in record.runs if run.number == wanted), None)
    return known or JobRun(number=wanted, generation=record.generation, phase=RunPhase.RUNNING, manual=True)
