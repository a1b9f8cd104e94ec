"""Gathers the nodes' reports on stored data for `at_stake`, and refuses changes that would erase the data."""

import asyncio
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

from cloudless.api.v1 import session_pb2
from cloudless.coordinator.core import commands
from cloudless.coordinator.core.schemas import KEPT_FILES_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.dry_run import DryRun, DryRunResult
from cloudless.coordinator.fsm.registry import TABLES
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.services.usage import ask_nodes
from cloudless.coordinator.volumes.core import at_stake
from cloudless.coordinator.volumes.core.at_stake import NodeReports, Stake
from cloudless.coordinator.workloads.core.kept_files import files_id
from cloudless.coordinator.workloads.core.records.resources import template_of
from cloudless.coordinator.workloads.core.scheduler.weights import weights_of
from cloudless.coordinator.workloads.core.stops import restarting_with
from cloudless.core.containers.sources import IMAGE_RUNTIMES
from cloudless.core.model import Replica, RolloutAction
from cloudless.errors import CloudlessError

_REPORTING_SCHEMA: Final = 14  # from this schema on, agents report image volumes
_IMAGE_VOLUMES_MAX: Final = 64  # maximum per container, as on the agent
_PATH_MAX: Final = 1024
# The object store's package is a layer above this one, so its table is found in the registry.
_STORAGE_HEALTH: Final[Any] = next(table.record for table in TABLES if table.record.__name__ == "StorageHealth")


async def forecast_stakes(
    backend: Backend, before: State, forecast: DryRunResult, *, away: Collection[str]
) -> list[Stake]:
    """Asks the nodes about the replicas that the forecast ends, and returns the data at stake."""
    ended = await asyncio.to_thread(at_stake.ended, before, forecast.after or before)
    return await asyncio.to_thread(_listed, before, forecast, await node_reports(backend, before, ended), away)


async def stakes_of(backend: Backend, command: Any) -> list[Stake]:
    """Returns the data that the command would erase. It is empty if none of it is protected (decided without a
    forecast), or if the log will refuse the command anyway. Raises ResourceExhausted (ForecastTooLarge)."""
    snapshot = backend.store.snapshot
    state, away = snapshot.state, (command.node_id,) if isinstance(command, commands.RemoveNode) else ()
    exposed = list(filter(at_stake.has_started, _exposed(state, command)))
    if not exposed and not away:
        return []
    reports = await node_reports(backend, state, exposed)
    protected = any(stake.protected for stake in at_stake.erased_with(state, exposed, reports))
    if not protected and not any(map(reports.sole_chunks.get, away)):
        return []
    weights, now_ms = weights_of(backend.config.scheduler), backend.store.now_ms()
    what_if = DryRun(state, index=snapshot.index, now_ms=now_ms, weights=weights, usage=backend.hub.usages())

    def predict() -> list[Stake]:
        """Returns the data that the command would put at stake, or nothing if it would be refused."""
        try:
            what_if.apply(command)
        except CloudlessError:
            return []
        asked = {"", *(replica.id for replica in exposed)}  # omits preempted replicas: not the caller's choice
        return [stake for stake in _listed(state, what_if.forecast(), reports, away) if stake.replica_id in asked]

    return await asyncio.to_thread(predict)


async def refuse_erasure(backend: Backend, command: object) -> None:
    """Raises FailedPrecondition (DataAtStake) if the command would erase protected data."""
    state = backend.state
    if type(command) is commands.PutWorkload:  # the most frequent write; without replicas, it terminates none
        key = command.metadata.namespace, command.metadata.name
        if key not in state.replicas_by_workload and key not in state.workloads_with_files:
            return
    if (refusal := at_stake.refusal([*_dropped(state, command), *await stakes_of(backend, command)])) is not None:
        raise refusal


def _dropped(state: State, command: object) -> Iterable[Stake]:
    """Returns the data of removed replicas that no replica could continue with after the command."""
    match command:
        case commands.PutWorkload(metadata=metadata, spec=spec):
            record = state.workloads.get((metadata.namespace, metadata.name))
            if record is not None and record.kept_files and template_of(record.spec) != template_of(spec):
                return at_stake.erased_while_stopped(state, record)
        case commands.DeleteWorkload() | commands.RestartWorkload():
            if (record := state.workloads.get((command.namespace, command.name))) is not None:
                return at_stake.erased_while_stopped(state, record)
    return ()


def _keeps_files(state: State, replica: Replica) -> bool:
    """Returns whether the replica's successor gets its files after a stop. Only containerd keeps them."""
    node = state.nodes.get(replica.node_id) if replica.status.runtime == "containerd" else None
    return node is not None and node.device.spec_schema >= KEPT_FILES_SCHEMA and bool(files_id(state, replica))


def _exposed(state: State, command: object) -> Iterable[Replica]:
    """Returns the replicas that the command may terminate."""
    match command:
        case commands.PutWorkload(metadata=metadata, spec=spec):
            key = metadata.namespace, metadata.name
            stored = state.workloads[key].spec if key in state.replicas_by_workload else spec
            if stored is spec or (stored.replicas <= spec.replicas and template_of(stored) == template_of(spec)):
                return ()
            names = (metadata.name, *(other.metadata.name for other in restarting_with(state, *key)))
            return [replica for name in names for replica in state.replicas_of(metadata.namespace, name)]
        case commands.StopWorkloads() | commands.StartWorkloads():
            replicas = (replica for name in command.names for replica in state.replicas_of(command.namespace, name))
            return [replica for replica in replicas if not _keeps_files(state, replica)]
        case commands.ApplyPlan(stops=stops):
            return [state.replicas[stop.replica_id] for stop in stops if stop.replica_id in state.replicas]
        case commands.DeleteWorkload(namespace=namespace, name=name):
            return [replica for replica in state.replicas_of(namespace, name) if at_stake.may_lose_data(state, replica)]
        case commands.ScaleWorkload(namespace=namespace, name=name, replicas=replicas):
            record = state.workloads.get((namespace, name))
            return state.replicas_of(namespace, name) if record and replicas < record.spec.replicas else ()
        case commands.RestartWorkload() | commands.ControlRollout(action=RolloutAction.UNDO):
            return state.replicas_of(command.namespace, command.name)
        case commands.UpdateNode():
            evicts = command.draining or command.set_taints or command.set_labels or command.remove_labels
            return state.replicas_on(command.node_id) if evicts else ()
        case commands.RemoveNode():
            return state.replicas_on(command.node_id)
    return ()


def _listed(before: State, forecast: DryRunResult, reports: NodeReports, away: Collection[str]) -> list[Stake]:
    """Returns the data that a forecast puts at stake."""
    concerned = {(step.namespace, step.workload) for step in forecast.steps}
    return at_stake.at_stake(before, forecast.after or before, reports, concerned=concerned, away=away)


async def node_reports(backend: Backend, state: State, replicas: Sequence[Replica]) -> NodeReports:
    """Asks the replicas' nodes for their image volumes, and adds each node's count of chunks that it alone holds."""
    able = (
        replica
        for replica in replicas
        if replica.status.runtime in IMAGE_RUNTIMES
        and state.nodes[replica.node_id].device.spec_schema >= _REPORTING_SCHEMA
    )
    paths: dict[str, list[str]] = {}
    written, unwritten = set[tuple[str, str]](), set[tuple[str, str]]()
    for answer in await ask_nodes(backend.hub, able, session_pb2.UsageOpen(image_volumes=True)):
        if answer.failure:
            continue
        paths.update({replica_id: [] for replica_id in answer.replica_ids})
        for usage in (item for item in answer.containers if item.replica_id in answer.replica_ids):
            own = [path[:_PATH_MAX] for path in usage.image_volumes[:_IMAGE_VOLUMES_MAX]]
            paths[usage.replica_id] += own
            unwritten.update((usage.replica_id, path) for path in usage.unwritten_volumes)
            written.update((usage.replica_id, path) for path in own if path not in usage.unwritten_volumes)
    holders = (holder for health in state.table(_STORAGE_HEALTH).values() for holder in health.holders)
    # Two containers of a replica may have different volumes at one path.
    return NodeReports(paths, unwritten - written, {holder.node_id: holder.sole for holder in holders})
