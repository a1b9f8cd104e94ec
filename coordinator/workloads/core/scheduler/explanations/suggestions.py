"""Suggests single changes that would make an unschedulable workload fit, each verified by the scheduler."""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final

from cloudless.coordinator.core import topology
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.demand import volume_demand
from cloudless.coordinator.workloads.core.gpu_claims import GPUS
from cloudless.coordinator.workloads.core.records import resources as amounts
from cloudless.coordinator.workloads.core.records.priority import PRIORITY_GAP
from cloudless.coordinator.workloads.core.scheduler.filters import (
    FORMAT,
    LENT_GPUS,
    CapacityFilter,
    capacity_filters,
    untolerated,
)
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.coordinator.workloads.core.scheduler.preemption import victims
from cloudless.coordinator.workloads.core.scheduler.preemption_search import Preemption
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.coordinator.workloads.core.scheduler.volumes import SPACE
from cloudless.core.fields import KEY
from cloudless.core.model import Node, NodeState, NodeUsage, OwnerTerms, Taint, WorkloadRecord
from cloudless.core.nodes.gpus import describe_request
from cloudless.core.nodes.host_access import READ_ONLY_SUFFIX, device_names, is_counted, is_written
from cloudless.core.replacing import replace
from cloudless.core.spec import ResourceAmounts, SecurityContext, Toleration, WorkloadSpec
from cloudless.core.spec_schema import SPEC_SCHEMA

ALTERNATIVES_MAX: Final = 3  # per kind: taints, labels, nodes
PRIORITY_MAX: Final = 100
_MIB: Final = 2**20
_PLENTY_BYTES: Final = 2**62
_PORTS_TRIED: Final = 1000


@dataclass(frozen=True, slots=True)
class Suggestion:
    """Holds a human-readable `change` after which a replica would be placed on the node. `path` is the manifest field
    to change, or empty if the change is not in the manifest."""

    change: str
    node_id: str
    path: str = ""


@dataclass(frozen=True, slots=True)
class _Trial:
    change: str
    path: str = ""
    spec: WorkloadSpec | None = None  # None: unchanged
    node: Node | None = None  # replaces the node that has the same id
    without_pressure: str = ""  # the id of a node to treat as free of pressure


def would_fit_if(
    state: State,
    record: WorkloadRecord,
    *,
    weights: Weights,
    usage: Mapping[str, NodeUsage],
    now_ms: int,
    ordinal: int | None = None,
) -> tuple[Suggestion, ...]:
    """Returns single changes after which one more replica of the current spec would fit, cheapest first: changes to a
    node, relaxations of the manifest, preemption, then waiting. It returns none if the replica already fits, or if no
    known change helps. The work is bounded to about thirty placements."""
    plan = partial(Planner, weights=weights, now_ms=now_ms, ordinal=ordinal)
    namespace, name = record.metadata.namespace, record.metadata.name
    if remedy := volume_demand(state, namespace=namespace, workload=name, spec=record.spec, ordinal=ordinal).remedy:
        return (Suggestion(f"run `{remedy[0]}`", remedy[1]),)
    planner = plan(state, record, usage=usage)
    if planner.feasible:
        return ()

    def verified(trials: Iterator[_Trial]) -> Iterator[Suggestion]:
        """Yields a suggestion for each trial under which the scheduler finds a node."""
        for trial in trials:
            eased = trial.without_pressure
            decision = plan(
                state if trial.node is None else state.with_node(trial.node),
                record if trial.spec is None else replace(record, spec=trial.spec),
                usage={**usage, eased: replace(usage[eased], pressure=())} if eased else usage,
            ).place()
            if decision.node_id:
                yield Suggestion(trial.change, decision.node_id, trial.path)

    preempt = partial(victims, state, weights=weights, usage=usage, now_ms=now_ms, ordinal=ordinal)
    found = (
        *verified(_trials(state, record, planner)),
        *_by_priority(state, record, preempt),
        *verified(_by_waiting(planner)),
    )
    return found or tuple(verified(_smaller_in_all(record.spec, planner)))


def _trials(state: State, record: WorkloadRecord, planner: Planner) -> Iterator[_Trial]:
    """Yields each candidate change to a node or to the spec, none of which is verified yet."""
    spec = record.spec
    yield from _try_uncordon(planner)
    yield from _try_agent_upgrade(planner)
    yield from _listed(spec, planner)
    yield from _try_more_disk_space(planner)
    yield from _unsandboxed(spec, planner)
    yield from _try_tolerations(spec, planner)
    yield from _elsewhere(spec, planner)
    yield from _try_node_selectors(spec, planner)
    yield from _less_node_affinity(spec, planner)
    yield from _other_ports(state, spec, planner)
    yield from _relaxed_terms(spec, planner)
    yield from _try_lower_request(spec, planner)
    yield from _other_gpus(spec, planner)


def _nodes(planner: Planner, filter_name: str) -> Iterator[Node]:
    """Yields the nodes that only this filter rejects."""
    return (planner.table.nodes[row] for row in planner.verdicts.only(filter_name).tolist())


def _most_frequent[T](items: Iterator[T]) -> list[T]:
    """Returns the `ALTERNATIVES_MAX` most frequent items, most frequent first. Ties keep their original order."""
    return [item for item, _ in Counter(items).most_common(ALTERNATIVES_MAX)]


def _try_uncordon(planner: Planner) -> Iterator[_Trial]:
    """Yields trials that each uncordon one of the nodes rejected as cordoned."""
    for node in islice(_nodes(planner, "cordoned"), ALTERNATIVES_MAX):
        change = f"uncordon {node.id}" + (", which ends its drain" if node.draining else "")
        yield _Trial(change, node=replace(node, cordoned=False, draining=False))


def _try_agent_upgrade(planner: Planner) -> Iterator[_Trial]:
    """Yields trials that upgrade the agent of a node that is rejected for its agent's version."""
    for node in islice(_nodes(planner, "agent"), ALTERNATIVES_MAX):
        device = replace(node.device, spec_schema=SPEC_SCHEMA)
        yield _Trial(f"upgrade the agent of {node.id}", node=replace(node, device=device))


def _listed(spec: WorkloadSpec, planner: Planner) -> Iterator[_Trial]:
    """Yields trials in which a node's owner lists the spec's host paths and devices."""
    paths = tuple(
        volume.host_path.path + ("" if is_written(spec, volume) else READ_ONLY_SUFFIX)
        for volume in spec.volumes
        if volume.host_path is not None
    )
    devices = tuple(dict.fromkeys(device_names(spec)))
    for node in islice(_nodes(planner, "host_access"), ALTERNATIVES_MAX):
        terms = replace(node.device.owner or OwnerTerms(accepting=True), host_paths=paths, devices=devices)
        change = f"ask the owner of {node.id} to list {', '.join((*paths, *devices))}"
        yield _Trial(change, node=replace(node, device=replace(node.device, owner=terms)))


def _try_more_disk_space(planner: Planner) -> Iterator[_Trial]:
    """Yields trials that give more volume space to a node that is rejected for lack of it."""
    for node in islice(_nodes(planner, SPACE), ALTERNATIVES_MAX):
        terms = replace(node.device.owner or OwnerTerms(accepting=True), volume_bytes=_PLENTY_BYTES)
        change = f"ask the owner of {node.id} to lend more disk space for volumes"
        yield _Trial(change, node=replace(node, device=replace(node.device, owner=terms)))


def _unsandboxed(spec: WorkloadSpec, planner: Planner) -> Iterator[_Trial]:
    """Yields the trial that allows proot, if some node lacks only a runtime."""
    context = spec.security_context or SecurityContext()
    if context.allow_unsandboxed is None and len(planner.verdicts.only("runtime")):
        allowing = replace(spec, security_context=replace(context, allow_unsandboxed=True))
        yield _Trial("let it run under proot, which is no sandbox", "spec.securityContext.allowUnsandboxed", allowing)


def _by_waiting(planner: Planner) -> Iterator[_Trial]:
    """Yields trials that assume that a node returns, admits work again or has no pressure."""
    for node in islice(_nodes(planner, "ready"), ALTERNATIVES_MAX):
        if node.state in (NodeState.UNREACHABLE, NodeState.LOST):
            yield _Trial(f"wait until {node.id} is back", node=replace(node, state=NodeState.READY))
    for node in islice(_nodes(planner, "owner"), ALTERNATIVES_MAX):
        terms = node.device.owner
        if terms is not None and not terms.accepting:
            open_again = replace(node.device, owner=replace(terms, accepting=True))
            yield _Trial(f"wait until the owner of {node.id} admits work", node=replace(node, device=open_again))
    for node in islice(_nodes(planner, "pressure"), ALTERNATIVES_MAX):
        yield _Trial(f"wait until {node.id} is not under pressure", without_pressure=node.id)


def _placed(spec: WorkloadSpec, **changes: object) -> WorkloadSpec:
    """Returns the spec with these fields of its placement replaced."""
    return replace(spec, placement=replace(spec.placement, **changes))


def _try_tolerations(spec: WorkloadSpec, planner: Planner) -> Iterator[_Trial]:
    """Yields trials that each tolerate one of the taints that most often block a node alone."""
    placement = spec.placement

    def lone_taints() -> Iterator[Taint]:
        """Yields the taint of each node that a single taint alone keeps the replica from."""
        for node in _nodes(planner, "taints"):
            taints = untolerated(placement.tolerations, node.taints)
            if len(taints) == 1:
                yield taints[0]

    for taint in _most_frequent(lone_taints()):
        toleration = Toleration(taint.key, "Equal", taint.value, taint.effect)
        value = f"={taint.value}" if taint.value else ""
        yield _Trial(
            f"tolerate the taint {taint.key}{value}:{taint.effect}",
            "spec.placement.tolerations",
            _placed(spec, tolerations=(*placement.tolerations, toleration)),
        )


def _try_node_selectors(spec: WorkloadSpec, planner: Planner) -> Iterator[_Trial]:
    """Yields trials that change or drop one label of the node selector, or drop the whole selector."""
    wanted = spec.placement.node_selector

    def lone_mismatches() -> Iterator[tuple[str, str | None]]:
        """Yields the key and the node's value, for each node that fails only one label of the selector."""
        for node in _nodes(planner, "selector"):
            there = [(key, topology.value_of(node, key)) for key in sorted(wanted)]
            differing = [(key, value) for key, value in there if value != wanted[key]]
            if len(differing) == 1:
                yield differing[0]

    for key, value in _most_frequent(lone_mismatches()):
        others = {name: text for name, text in wanted.items() if name != key}
        if value:
            change, selector = f"select {key}={value} instead of {key}={wanted[key]}", {**others, key: value}
        else:
            change, selector = f"drop {key}={wanted[key]} from the node selector", others
        path = f"spec.placement.nodeSelector.{key}"
        yield _Trial(change, path, _placed(spec, node_selector=selector))
    if len(wanted) > 1:
        change, path = "drop the node selector", "spec.placement.nodeSelector"
        yield _Trial(change, path, _placed(spec, node_selector={}))


def _less_node_affinity(spec: WorkloadSpec, planner: Planner) -> Iterator[_Trial]:
    """Yields a trial that makes the required node affinity a preference."""
    if len(planner.verdicts.only("node_affinity")):
        terms = tuple(replace(term, required=False) for term in spec.placement.node_affinity)
        relaxed = _placed(spec, node_affinity=terms)
        yield _Trial("prefer the node affinity instead of requiring it", "spec.placement.nodeAffinity", relaxed)


def _elsewhere(spec: WorkloadSpec, planner: Planner) -> Iterator[_Trial]:
    """Yields the trial that prefers the regions and zones instead of requiring them."""
    if len(planner.verdicts.only("locality")):
        change = "prefer the regions and zones instead of requiring them"
        yield _Trial(change, "spec.placement.required", _placed(spec, required=False))


def _relaxed_terms(spec: WorkloadSpec, planner: Planner) -> Iterator[_Trial]:
    """Yields trials that each turn one blocking spread or affinity term into a preference."""
    for field, key, words in (
        ("spread", "spread", "spread over"),
        ("anti_affinity", "antiAffinity", "anti-affinity by"),
        ("affinity", "affinity", "affinity by"),
    ):
        terms = getattr(spec.placement, field) if len(planner.verdicts.only(field)) else ()
        for index, term in enumerate(terms):
            if term.required:
                yield _Trial(
                    f"prefer the {words} {term.topology_key} instead of requiring it",
                    f"spec.placement.{key}[{index}].required",
                    _placed(spec, **{field: _at(terms, index, replace(term, required=False))}),
                )


def _at[T](items: tuple[T, ...], index: int, item: T) -> tuple[T, ...]:
    """Returns the tuple with the item at `index` replaced."""
    return (*items[:index], item, *items[index + 1 :])


def _other_ports(state: State, spec: WorkloadSpec, planner: Planner) -> Iterator[_Trial]:
    """Yields trials that replace a single conflicting host port with the next free one."""
    asked = amounts.host_ports_of(spec)
    for node in islice(_nodes(planner, "host_ports"), ALTERNATIVES_MAX):
        taken = state.host_ports_on(node.id, sharing=planner.me if planner.shares_ports(node.id) else None)
        conflicts = [
            (c, container, p, port)
            for c, container in enumerate(spec.containers)
            for p, port in enumerate(container.ports)
            if port.host_port and (port.host_port, port.protocol or "TCP") in taken
        ]
        if len(conflicts) != 1:
            continue
        at, container, number, port = conflicts[0]
        protocol = port.protocol or "TCP"
        higher = range(port.host_port + 1, min(port.host_port + _PORTS_TRIED, 65_535) + 1)
        free = next((p for p in higher if (p, protocol) not in taken and (p, protocol) not in asked), None)
        if free is not None:
            ports = _at(container.ports, number, replace(port, host_port=free))
            changed = replace(spec, containers=_at(spec.containers, at, replace(container, ports=ports)))
            path = f"spec.containers[{at}].ports[{number}].hostPort"
            yield _Trial(f"use host port {free} instead of {port.host_port}", path, changed)


def _other_gpus(spec: WorkloadSpec, planner: Planner) -> Iterator[_Trial]:
    """Yields trials that ask for one GPU, no minimum memory, or a shared GPU."""
    if not len(planner.verdicts.only(GPUS, LENT_GPUS)):
        return
    requests = (
        (c, d)
        for c, member in enumerate(spec.containers)
        for d, device in enumerate(member.devices)
        if is_counted(device)
    )
    for at, number in islice(requests, ALTERNATIVES_MAX):
        container = spec.containers[at]
        asked = container.devices[number]
        for key, request in (
            ("count", replace(asked, count=1)),
            ("minMemory", replace(asked, min_memory_bytes=0)),
            ("shared", replace(asked, shared=True)),
        ):
            if request != asked:
                changed = replace(container, devices=_at(container.devices, number, request))
                yield _Trial(
                    f"ask for {describe_request(request)} instead of {describe_request(asked)}",
                    f"spec.containers[{at}].devices[{number}].{key}",
                    replace(spec, containers=_at(spec.containers, at, changed)),
                )


def _try_lower_request(spec: WorkloadSpec, planner: Planner) -> Iterator[_Trial]:
    """Yields trials that lower a request to the most that a node blocked only by it has free."""
    for room in capacity_filters(amounts.fragment_of(spec)):
        rows = planner.verdicts.only(room.name)
        if len(rows):
            verdict = next(v for v in planner.verdicts if v.name == room.name)
            yield from _lowered(spec, room, int(verdict.free[rows].max()))


def _smaller_in_all(spec: WorkloadSpec, planner: Planner) -> Iterator[_Trial]:
    """Yields a trial that lowers all requests at once, to the free capacity of the node that comes closest to
    fitting."""
    asked = capacity_filters(amounts.fragment_of(spec))
    rows = planner.verdicts.only(*(room.name for room in asked)).tolist()
    said = {verdict.name: verdict for verdict in planner.verdicts}

    def share(row: int) -> float:
        """Returns the smallest fraction of any request that the node has free."""
        return min(min(1.0, int(said[room.name].free[row]) / room.ask) for room in asked)

    for row in sorted(rows, key=share, reverse=True)[:1]:
        changed, words = spec, list[str]()
        for room in asked:
            if said[room.name].codes[row]:
                lowered = next(_lowered(changed, room, int(said[room.name].free[row])), None)
                if lowered is None or lowered.spec is None:
                    return
                changed, words = lowered.spec, [*words, lowered.change]
        yield _Trial(" and ".join(words), "spec.containers", changed)


def _lowered(spec: WorkloadSpec, room: CapacityFilter, free: int) -> Iterator[_Trial]:
    """Yields a trial that lowers the largest container request so that a replica requests at most `free`."""
    if room.resource == "memory_bytes" and free >= _MIB:
        free -= free % _MIB
    everyone = (*spec.containers, *spec.init_containers)
    asks = [getattr(amounts.requested(container), room.resource) for container in everyone]
    most = max(range(len(asks)), key=lambda index: (asks[index], -index))
    left = asks[most] - (room.ask - free)
    if left <= 0:
        return
    container = everyone[most]
    field, index = (
        ("containers", most) if most < len(spec.containers) else ("init_containers", most - len(spec.containers))
    )
    requests = replace(container.resources.requests, **{room.resource: left})
    resources = replace(container.resources, requests=requests)
    changed = replace(spec, **{field: _at(getattr(spec, field), index, replace(container, resources=resources))})
    write: Callable[[int], str] = FORMAT[room.resource]
    whose = "" if len(everyone) == 1 else f" of container {container.name}"
    key = ResourceAmounts.__dataclass_fields__[room.resource].metadata.get(KEY, room.resource)
    change = f"lower the {room.name} request{whose} from {write(asks[most])} to {write(left)}"
    listed = "containers" if field == "containers" else "initContainers"
    yield _Trial(change, f"spec.{listed}[{index}].resources.requests.{key}", changed)


def _by_priority(
    state: State, record: WorkloadRecord, preempt: Callable[[WorkloadRecord], Preemption | None]
) -> Sequence[Suggestion]:
    """Suggests the lowest priority at which preemption would make the replica fit."""
    here = {state.workloads[key].spec.priority + PRIORITY_GAP for key in state.replicas_by_workload}
    higher = sorted(priority for priority in here if record.spec.priority < priority <= PRIORITY_MAX)

    def tried(priority: int) -> Suggestion | None:
        """Returns the suggestion to use this priority if preemption then makes the replica fit, or None."""
        found = preempt(replace(record, spec=replace(record.spec, priority=priority)))
        if found is None:
            return None
        return Suggestion(f"raise the priority to {priority}: {found.summary}", found.node_id, "spec.priority")

    best = tried(higher[-1]) if higher else None
    low, high = 0, len(higher) - 1
    while best is not None and low < high:  # a higher priority never frees less
        middle = (low + high) // 2
        found = tried(higher[middle])
        if found is None:
            low = middle + 1
        else:
            best, high = found, middle
    return () if best is None else (best,)
