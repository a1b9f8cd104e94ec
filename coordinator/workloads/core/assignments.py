"""Builds a node's assignments: the replicas that it must run."""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence

from cloudless.coordinator.access.core.policy import grants
from cloudless.coordinator.access.core.policy.placement import allows_unsandboxed, policies_of
from cloudless.coordinator.access.core.policy.signing import asks_for_signatures, signatures_of
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.schemas import KEPT_FILES_SCHEMA
from cloudless.coordinator.core.state import State, WorkloadKey, spec_of_generation
from cloudless.coordinator.volumes.core.attachments import current_attachments
from cloudless.coordinator.volumes.core.inventory import nodes_holding, share_secrets
from cloudless.coordinator.volumes.core.tasks import nodes_with_new_tasks
from cloudless.coordinator.volumes.core.transfers import fails_over, with_volume_lease
from cloudless.coordinator.workloads.core import kept_files
from cloudless.coordinator.workloads.core.config_maps import config_maps_of, nodes_using
from cloudless.coordinator.workloads.core.image_digests import digests_of, digests_of_replica
from cloudless.coordinator.workloads.core.records.runs import is_result
from cloudless.coordinator.workloads.core.records.start_order import STOPPED
from cloudless.core import unsandboxed
from cloudless.core.batch import BATCH_LABEL
from cloudless.core.containers import attached_runs
from cloudless.core.containers.references import reads_labels, secret_names
from cloudless.core.model import Assignment, Replica, SignatureDemand
from cloudless.core.ordinals import INDEX_KEY, INDEX_VARIABLE, ordinal_labels, replica_name
from cloudless.core.policy import Policy
from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.rules.security import COMPOSE_CAPABILITIES
from cloudless.core.spec import (
    Container,
    EnvVar,
    Metadata,
    Ordinals,
    Rollout,
    WorkloadSpec,
)
from cloudless.core.syntax.label_matching import replica_labels
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.core.translated import image_volumes
from cloudless.resources.hostgrant.model import HostGrant


def assignments_for(state: State, node_id: str) -> tuple[Assignment, ...]:
    """Returns the node's assignments, sorted by replica id, each with the spec of its generation.

    Stopping and lost replicas are included, so that a returning node stops them gracefully. A node also stops anything
    that is not assigned to it. The spec omits the replica count and the rollout: nodes do not need them, and scaling a
    workload must not change its assignments.

    The required image signatures follow the current policies. A node checks them only when a replica first starts an
    image, so running replicas continue, as after any other policy change.
    """
    assignments = []
    node = state.nodes.get(node_id)
    has_proot = node is not None and any(runtime.name == unsandboxed.RUNTIME for runtime in node.device.runtimes)
    is_current = versions.level(state) >= KEPT_FILES_SCHEMA
    for replica in state.replicas_on(node_id):
        spec = with_volume_lease(state, replica, state.spec_of(replica) or WorkloadSpec())
        if replica.stop_reason == STOPPED:
            spec = _with_stop_grace(state.workloads[replica.namespace, replica.workload].stop_grace_ms, spec)
        record = state.workloads.get((replica.namespace, replica.workload))
        used = grants.grants_used(state, record.metadata, spec) if record else ()
        grant = next((entry for entry in used if entry.node == node_id), None)
        assignments.append(
            Assignment(
                replica_id=replica.id,
                fails_over=fails_over(state, replica),
                workload=replica.workload,
                namespace=replica.namespace,
                generation=replica.generation,
                spec=_with_index(replica, _spec_for_node(spec)),
                stopping=replica.stopping,
                stop_reason=replica.stop_reason,
                signatures=_required_signatures(state, replica, spec),
                name="" if replica.ordinal is None or replica.run else replica_name(replica),
                volumes=current_attachments(state, replica),
                labels=_labels(state, replica, spec),
                config_maps=config_maps_of(state, replica.namespace, spec),
                image_digests=digests_of_replica(state, replica),
                host_grant=grant,
                stopped_containers=record.stopped_containers if record else (),
                gpus=replica.placement.gpus,
                granted_paths=_granted_paths(state, node_id) if grant else (),
                more_capabilities=_more_capabilities(state, record.metadata, spec) if record else (),
                unsandboxed=has_proot and record is not None and allows_unsandboxed(state, record.metadata, spec),
                keeps_layers=record is not None and kept_files.keeps_layers(record.metadata, spec),
                files_id=kept_files.files_id(state, replica),
                requests_volumes=is_current and record is not None and image_volumes.is_implied(record.metadata, spec),
                paused=replica.paused,
            )
        )
    return tuple(assignments)


def _with_stop_grace(grace_ms: int, spec: WorkloadSpec) -> WorkloadSpec:
    """Returns the spec with its grace period overridden, unless `grace_ms` is 0."""
    return replace(spec, termination=replace(spec.termination, grace_period_ms=grace_ms)) if grace_ms else spec


@remembered  # the replicas of a generation then share one spec, which is compared and encoded once
def _spec_for_node(spec: WorkloadSpec) -> WorkloadSpec:
    """Returns the spec without the replica count, the rollout and the ordinals' settings, which nodes do not need."""
    return replace(attached_runs.for_node(spec), replicas=0, rollout=Rollout(), ordinals=spec.ordinals and Ordinals())


def _with_index(replica: Replica, spec: WorkloadSpec) -> WorkloadSpec:
    """Adds what Kubernetes adds to the Pod of an indexed Job. A container's own variable of that name stays."""
    if replica.ordinal is None or not replica.run:
        return spec
    variable = EnvVar(INDEX_VARIABLE, str(replica.ordinal))

    def told(container: Container) -> Container:
        """Returns the container with the index variable, unless it sets that variable itself."""
        is_set = any(own.name == variable.name for own in container.env)
        return container if is_set else replace(container, env=(*container.env, variable))

    return replace(
        spec,
        hostname=replica_name(replica),
        replica_annotations={**spec.replica_annotations, INDEX_KEY: variable.value},
        containers=tuple(map(told, spec.containers)),
        init_containers=tuple(map(told, spec.init_containers)),
    )


def _granted_paths(state: State, node_id: str) -> tuple[str, ...]:
    """Returns the sorted host paths that any grant allows on the node."""
    on_node = (
        entry for grant in state.table(HostGrant).values() for entry in grant.spec.nodes if entry.node == node_id
    )
    return tuple(sorted({path for entry in on_node for path in entry.host_paths}))


def _more_capabilities(state: State, metadata: Metadata, spec: WorkloadSpec) -> tuple[str, ...]:
    """Returns the extra capabilities that policies allow a Compose service. They are not in the spec, so that deployed
    projects get them without a new generation."""
    return (
        policies_of(state).addable(metadata, spec, COMPOSE_CAPABILITIES) if COMPOSE_SERVICE in metadata.labels else ()
    )


def _labels(state: State, replica: Replica, spec: WorkloadSpec) -> Mapping[str, str]:
    """Returns the labels that go into an assignment: only the batch label, unless the spec reads its labels."""
    record = state.workloads.get((replica.namespace, replica.workload))
    own = record.metadata.labels if record else {}
    batch = {BATCH_LABEL: own[BATCH_LABEL]} if BATCH_LABEL in own else {}
    if not reads_labels(spec):
        return batch
    labels = spec.replica_labels if record is None else replica_labels(record.metadata, spec)
    return {**batch, **labels, **ordinal_labels(replica)}


def _required_signatures(state: State, replica: Replica, spec: WorkloadSpec) -> tuple[SignatureDemand, ...]:
    """Returns the image signatures that policies require for the replica, or none if it is stopping."""
    record = state.workloads.get((replica.namespace, replica.workload))
    if record is None or replica.stopping or not state.table(Policy):
        return ()
    return signatures_of(policies_of(state), record.metadata, spec)


def may_have_secrets(state: State, node_id: str, *, namespace: str, names: Iterable[str]) -> bool:
    """Returns whether the node's assignments name all of these secrets as image pull secrets."""
    return _secrets(state, node_id, namespace, _pull_secrets).issuperset(names)


def may_have_data(state: State, node_id: str, *, namespace: str, name: str, replica_id: str = "") -> bool:
    """Returns whether a replica assigned to the node (`replica_id`, if given) uses the secret in a volume or a
    variable. Without `replica_id`, a share that the node mounts with the secret counts too."""
    if not replica_id and name and (namespace, name) in share_secrets(state, node_id):
        return True
    return name in _secrets(state, node_id, namespace, secret_names, replica_id)


def _pull_secrets(spec: WorkloadSpec) -> Iterator[str]:
    return (reference.name for reference in spec.image_pull_secrets)


def _secrets(
    state: State, node_id: str, namespace: str, named: Callable[[WorkloadSpec], Iterable[str]], replica_id: str = ""
) -> set[str]:
    """Returns the secrets that `named` finds in the specs of the node's active replicas of the namespace."""
    return {
        name
        for replica in state.replicas_on(node_id)
        if replica.namespace == namespace and not replica.stopping and not is_result(replica)
        if replica_id in ("", replica.id)
        for name in named(state.spec_of(replica) or WorkloadSpec())
    }


def nodes_to_notify(before: State, after: State, changes: Sequence[Change]) -> tuple[str, ...]:
    """Returns the ids of the nodes whose assignments may differ between two states. Status reports change none."""
    nodes = nodes_with_new_tasks(before, after, changes)
    config_maps: dict[str, set[str]] = {}  # by namespace
    for change in changes:
        if change.kind == "replica":
            old, new = before.replicas.get(change.key), after.replicas.get(change.key)
            if not _same_assignment(old, new):
                nodes.update(replica.node_id for replica in (old, new) if replica is not None)
        elif change.kind == "workload":
            key = (change.namespace, change.key)
            if key in before.workloads_with_files:
                nodes.update(files.node_id for files in before.workloads[key].kept_files)
            if not same_for_nodes(before, after, key):
                nodes.update(after.replicas[replica].node_id for replica in after.replicas_by_workload.get(key, ()))
        elif change.kind == "policy" and _is_read_by_nodes(before, after, change):
            nodes.update(after.replicas_by_node)
        elif change.kind == grants.KIND:
            versions = (state.table(HostGrant).get((change.namespace, change.key)) for state in (before, after))
            nodes.update(
                entry.node for grant in versions if grant for entry in grant.spec.nodes if entry.node in after.nodes
            )
        elif change.kind == "volume":
            key = (change.namespace, change.key)
            nodes.update(nodes_holding(before, (key,)), nodes_holding(after, (key,)))
        elif change.kind == "configmap":
            config_maps.setdefault(change.namespace, set()).add(change.key)
    for namespace, names in config_maps.items():
        nodes.update(nodes_using(after, namespace, names))
    return tuple(sorted(nodes - {""}))


def same_for_nodes(before: State, after: State, key: WorkloadKey) -> bool:
    """Returns whether a workload change leaves its replicas' assignments unchanged, as do scaling, rollout progress,
    and a new generation that no replica runs yet."""
    old, new = before.workloads.get(key), after.workloads.get(key)
    if old is None or new is None or old.metadata != new.metadata or old.stop_grace_ms != new.stop_grace_ms:
        return False
    if old.stopped_containers != new.stopped_containers:
        return False
    if any(
        revision.image_digests != digests_of(old, revision.generation)
        for revision in new.history
        if revision.generation <= old.generation
    ):
        return False
    specs = ((revision.spec, spec_of_generation(new, revision.generation)) for revision in old.history)
    if after.table(Policy):  # a policy may require signatures based on any field
        return all(now is None or now == was for was, now in specs)
    return all(now is None or now is was or _spec_for_node(now) == _spec_for_node(was) for was, now in specs)


def _is_read_by_nodes(before: State, after: State, change: Change) -> bool:
    """Returns whether the changed policy affects assignments: by signatures, capabilities or `allowUnsandboxed`."""
    key = (change.namespace, change.key)
    versions = filter(None, (before.table(Policy).get(key), after.table(Policy).get(key)))
    return any(
        asks_for_signatures(policy)
        or policy.spec.allow_unsandboxed
        or any(rule.capabilities for rule in policy.spec.rules)
        for policy in versions
    )


def _same_assignment(before: Replica | None, after: Replica | None) -> bool:
    """Returns whether a replica's change leaves its assignment unchanged."""
    if before is None or after is None:
        return before is after
    return (before.node_id, before.generation, before.stopping, before.stop_reason, before.paused) == (
        after.node_id,
        after.generation,
        after.stopping,
        after.stop_reason,
        after.paused,
    )
