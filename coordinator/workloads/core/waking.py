"""Decides which workloads wake together, and what nodes are told about the sleep of a service."""

from collections.abc import Iterable
from typing import Final

from cloudless.coordinator.core.commands import ChangeSleep
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.core.model import WorkloadRecord
from cloudless.core.sleep import DORMANT, ServiceSleep, SleepPhase
from cloudless.core.spec import all_containers

_PRECEDENCE: Final = (SleepPhase.CLOSING, SleepPhase.ASLEEP, SleepPhase.WAKING, SleepPhase.AWAKE, None)


def phase_of(record: WorkloadRecord) -> SleepPhase | None:
    """Returns the workload's sleep phase, or None if it has no sleep state or is being deleted."""
    return None if record.sleep is None or record.deleting else record.sleep.phase


def is_asleep(record: WorkloadRecord) -> bool:
    return phase_of(record) is SleepPhase.ASLEEP


def wake_up(state: State, namespace: str, names: Iterable[str], cause: str) -> ChangeSleep | None:
    """Returns the command that wakes these workloads, their groups and their dependencies; None if all are awake."""
    found: dict[str, WorkloadRecord] = {}
    unvisited = list(names)
    while unvisited:
        name = unvisited.pop()
        if name not in found and (record := state.workloads.get((namespace, name))) is not None:
            found[name] = record
            unvisited += [dependency.workload for dependency in record.spec.depends_on]
            unvisited += record.sleep.members if record.sleep else ()
    dormant = tuple(sorted(name for name, record in found.items() if phase_of(record) in DORMANT))
    return ChangeSleep(namespace, dormant, SleepPhase.WAKING, cause=cause) if dormant else None


def sleep_of_service(state: State, selected: Iterable[WorkloadKey]) -> ServiceSleep | None:
    """Returns the combined sleep state of a service's workloads, or None unless one of them may sleep."""
    records = [record for key in selected if phase_of(record := state.workloads[key])]
    sleeps = [record.sleep for record in records if record.sleep]
    if not sleeps:
        return None
    images = {container.image for record in records for container in all_containers(record.spec) if container.image}
    images |= {f"{tag}@{digest}" for record in records for tag, digest in digests_of(record).items()}
    return ServiceSleep(
        phase=min((sleep.phase for sleep in sleeps), key=_PRECEDENCE.index),
        epoch=max(sleep.epoch for sleep in sleeps),
        members=tuple(sorted({name for sleep in sleeps for name in sleep.members})),
        nodes=tuple(sorted({node for sleep in sleeps for node in sleep.nodes})),
        images=tuple(sorted(images)),
    )
