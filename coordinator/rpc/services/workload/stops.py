"""Stops and starts several workloads of a namespace at once, for WorkloadService."""

from typing import Final

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core import commands
from cloudless.coordinator.core.schemas import KEPT_FILES_SCHEMA
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations
from cloudless.coordinator.rpc.services.stakes import refuse_erasure
from cloudless.coordinator.rpc.services.workload.admission import Admissions
from cloudless.coordinator.rpc.services.workload.workloads import BATCH_MAX, changed
from cloudless.coordinator.workloads.core.restarts import require_return
from cloudless.coordinator.workloads.core.stops import USER
from cloudless.core.containers import container_stops
from cloudless.core.oldest_release import is_outdated
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation
from cloudless.errors import FailedPrecondition

GRACE_MS_MAX: Final = 3_600_000


class Stops(BaseHandlers):
    _admissions: Admissions

    async def StopWorkloads(self, request: pb.StopWorkloadsRequest, context: object) -> pb.StopWorkloadsResponse:
        """Stops workloads or single containers; refuses the latter on outdated nodes."""
        command = commands.StopWorkloads(*_checked(request), request.grace_ms, tuple(request.containers))
        state = self._backend.state
        for name in container_stops.by_workload(command.containers):
            for node in (state.nodes.get(replica.node_id) for replica in state.replicas_of(command.namespace, name)):
                if node is not None and is_outdated(node.device.agent_version):
                    what = f"node {node.id} runs an earlier release, which cannot stop one container of {name}"
                    remedy = "upgrade it, or stop all services of that replica"
                    raise FailedPrecondition(what, reason="FeatureMissing", remedy=remedy)
        if request.before_deletion and not request.erase_data and not self._backend.remembers():
            for name in command.names:
                await refuse_erasure(self._backend, commands.DeleteWorkload(command.namespace, name))
        return pb.StopWorkloadsResponse(workloads=await self._write_all(command, erase_data=request.erase_data))

    async def StartWorkloads(self, request: pb.StartWorkloadsRequest, context: object) -> pb.StartWorkloadsResponse:
        """Starts, reruns or restarts workloads or containers, checking first that a restart can return."""
        command = commands.StartWorkloads(
            *_checked(request), request.rerun, request.restart, request.grace_ms, tuple(request.containers)
        )
        if command.restart and not self._backend.remembers():
            for name in command.names:  # policies that deny a workload would leave it without replicas
                restart = commands.RestartWorkload(command.namespace, name)
                await self._admissions.decided(self._backend.state, restart, command.namespace)
            require_return(self._backend.state, command.namespace, command.names, now_ms=self._backend.store.now_ms())
        return pb.StartWorkloadsResponse(workloads=await self._write_all(command, erase_data=request.erase_data))

    async def PauseWorkloads(self, request: pb.PauseWorkloadsRequest, context: object) -> pb.PauseWorkloadsResponse:
        """Freezes or thaws the workloads' replicas; refuses to freeze one whose node would not do it."""
        namespace, names, _ = _checked(pb.StopWorkloadsRequest(namespace=request.namespace, names=request.names))
        state = self._backend.state
        nodes = {replica.node_id for name in names for replica in state.replicas_of(namespace, name)} - {""}
        for node_id in () if request.resume else sorted(nodes):
            if state.nodes[node_id].device.spec_schema < KEPT_FILES_SCHEMA:
                what = f"node {node_id} runs an earlier release, which cannot pause a replica"
                raise FailedPrecondition(what, reason="FeatureMissing", remedy="upgrade it")
        await self._backend.write(commands.PauseWorkloads(namespace, names, request.resume))
        return pb.PauseWorkloadsResponse()

    async def _write_all(
        self, command: commands.StopWorkloads | commands.StartWorkloads, *, erase_data: bool
    ) -> list[types_pb2.Workload]:
        result = await self._admissions.write(command, command.namespace, erase_data=erase_data)
        names = dict.fromkeys((*command.names, *container_stops.by_workload(command.containers)))
        views = (changed(self._backend.state, (command.namespace, name), result).workload for name in names)
        return [to_proto(view, types_pb2.Workload) for view in views]


def _checked(request: pb.StopWorkloadsRequest | pb.StartWorkloadsRequest) -> tuple[str, tuple[str, ...], str]:
    """Validates a stop or start request, and returns its namespace, distinct names and reason."""
    namespace, reason, found = namespace_or_default(request.namespace), request.reason or USER, []
    parts = [part for item in request.containers[:BATCH_MAX] for part in item.partition("/")[::2]]
    if not 0 < (count := len(request.names) + len(request.containers)) <= BATCH_MAX:
        found.append(Violation("names", f"{count} are given", f"give 1 to {BATCH_MAX} workloads"))
    for field, texts in (
        ("namespace", [namespace]),
        ("names", request.names[:BATCH_MAX]),
        ("containers", parts),
        ("reason", [reason]),
    ):
        bad = (text for text in texts if not is_dns_label(text))
        found += (Violation(field, f"{text[:70]!r} is not valid", "use at most 63 of a-z, 0-9 and -") for text in bad)
    if not 0 <= request.grace_ms <= GRACE_MS_MAX:
        found.append(Violation("grace_ms", f"{request.grace_ms} is out of range", "use at most one hour"))
    refuse_violations(found)
    return namespace, tuple(dict.fromkeys(request.names)), reason
