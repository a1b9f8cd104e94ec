"""Decides which follower and build jobs a namespace needs, and what their trouble means for its apps."""

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.apps.git import rights, workloads
from cloudless.coordinator.apps.git.state import RecordAppGit, followed
from cloudless.coordinator.core.commands import DeleteWorkload, PutWorkload
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.views import workload_status
from cloudless.core.model import Replica, WorkloadPhase, WorkloadRecord
from cloudless.core.nodes.node_labels import value_of
from cloudless.core.replacing import replace
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.rules.security import USER_NAMESPACES_FEATURE
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.errors import FailedPrecondition
from cloudless.git_follower.names import FEATURE, NAME, build_name
from cloudless.resources.app.git import BUILDING, FAILED
from cloudless.resources.app.model import App

MANAGED: Final = {"cloudless.dev/managed-by": "git"}
UNPLACED_MS: Final = 15_000
PATIENCE_MS: Final = 180_000  # a node needs some of it to assemble the image


@dataclass(frozen=True, slots=True)
class NotRunning:
    """Describes why a workload does not run. It is reported once it has lasted `patience_ms`."""

    text: str
    patience_ms: int = 0


def is_managed(record: WorkloadRecord) -> bool:
    """Returns whether the workload has the labels of those that the git controller manages."""
    return MANAGED.items() <= record.metadata.labels.items()


def keep_follower(state: State, namespace: str) -> PutWorkload | None:
    """Returns the put that creates the follower or undoes a user's changes to it, except to its placement, or None."""
    record = state.workloads.get((namespace, NAME))
    if record is None:
        return _put(NAME, namespace, workloads.FOLLOWER, 0)
    if record.deleting or not is_managed(record):
        return None
    wanted = replace(workloads.FOLLOWER, placement=record.spec.placement)
    return None if record.spec == wanted else _put(NAME, namespace, wanted, record.revision)


def keep_build(state: State, app: App) -> PutWorkload | DeleteWorkload | RecordAppGit | None:
    """Returns the command that starts the app's build job, deletes an outdated one or records its failure, or None. A
    finished job stays until the next commit, for its log."""
    namespace, name, (_, git) = app.metadata.namespace, build_name(app.metadata.name), followed(app)
    record = state.workloads.get((namespace, name))
    if record is None:
        return _put(name, namespace, _placed_build(state, app), 0) if git.phase == BUILDING else None
    if record.deleting or not is_managed(record):
        return None
    if not workloads.is_build_of(record.spec, app):
        return DeleteWorkload(namespace, name)
    status = workload_status(state, record)
    if git.phase == BUILDING and status.phase in (WorkloadPhase.FAILED, WorkloadPhase.AVAILABLE):
        return build_failed(app, f"its job has ended ({status.message}); see `cloudlessctl describe workload {name}`")
    return None


def build_failed(app: App, cause: str) -> RecordAppGit:
    """Returns the command that marks the app's commit as failed, with the build's cause."""
    _, git = followed(app)
    after = replace(git, phase=FAILED, message=f"the build failed: {cause}", blocked="")
    return RecordAppGit(app.metadata.namespace, app.metadata.name, git, after)


def obstacles(state: State, app: App) -> Iterator[NotRunning]:
    """Yields what keeps the app from following its repository, the most important first."""
    try:
        rights.owner_bindings(state, app)
    except FailedPrecondition as error:
        yield NotRunning(str(error))
    yield from _not_running(state, app.metadata.namespace, NAME, "the follower does not run")
    if followed(app)[1].phase == BUILDING:
        yield from _not_running(state, app.metadata.namespace, build_name(app.metadata.name), "the build cannot start")


def report(app: App, text: str) -> RecordAppGit | None:
    """Returns the command that records what blocks the app, or None if only the details after a colon have changed, as
    they may every second."""
    _, git = followed(app)
    if text.partition(":")[0] == git.blocked.partition(":")[0]:
        return None
    return RecordAppGit(app.metadata.namespace, app.metadata.name, git, replace(git, blocked=text))


def _not_running(state: State, namespace: str, name: str, what: str) -> Iterator[NotRunning]:
    """Yields an obstacle if this follower or build job exists but does not run."""
    record = state.workloads.get((namespace, name))
    if record is None:
        return
    if not is_managed(record):
        yield NotRunning(f"{what}: workload {name} is a user's own; delete it")
        return
    status = workload_status(state, record)
    text = f"{what}: {status.message or status.phase}; see `cloudlessctl describe workload {name} -n {namespace}`"
    if status.phase in (WorkloadPhase.PENDING, WorkloadPhase.DEGRADED, WorkloadPhase.STOPPED):
        yield NotRunning(text, PATIENCE_MS if status.running else UNPLACED_MS)
    elif name == NAME and not status.ready:
        yield NotRunning(text, PATIENCE_MS)


def _placed_build(state: State, app: App) -> WorkloadSpec:
    """Returns the build job's spec, placed like the follower and on the architecture that its images need."""
    devices = [node.device for node in state.nodes.values() if node.device.has_feature(FEATURE)]
    spec = workloads.build_spec(app, own_users=any(device.has_feature(USER_NAMESPACES_FEATURE) for device in devices))
    follower = state.workloads.get((app.metadata.namespace, NAME))
    placement = follower.spec.placement if follower else spec.placement
    selector = {"arch": arch} if (arch := build_architecture(state, app)) else {}
    return replace(spec, placement=replace(placement, node_selector={**selector, **placement.node_selector}))


def build_architecture(state: State, app: App) -> str:
    """Returns an architecture that the built services may run on, preferably their present one, or else that of the
    app's other services. Empty if any will do."""
    wanted = followed(app)[1].build_for
    able = [node for node in state.nodes.values() if all(value_of(node, key) == value for key, value in wanted.items())]
    arches = {node.id: node.device.arch for node in able}

    def is_pulled(replica: Replica) -> bool:
        """Returns whether the replica uses no image that the fabric has built."""
        spec = state.spec_of(replica)
        return spec is None or not any(
            container.image.startswith(f"{BUILT_REGISTRY}/") for container in spec.containers
        )

    running = (
        state.replicas_of(app.metadata.namespace, member.name)
        for member in app.current.members
        if member.kind == "Workload"
    )
    hosts = sorted(
        (is_pulled(replica), replica.node_id)
        for replicas in running
        for replica in replicas
        if replica.node_id in arches
    )
    if hosts:
        return arches[hosts[0][1]]
    counts = Counter(arches.values() if wanted else ())
    return max(sorted(counts), key=counts.__getitem__, default=wanted.get("arch", ""))


def _put(name: str, namespace: str, spec: WorkloadSpec, revision: int) -> PutWorkload:
    """Builds the command that writes a managed follower or build workload."""
    return PutWorkload(Metadata(name, namespace, labels={"app": NAME, **MANAGED}), spec, revision)
