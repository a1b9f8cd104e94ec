"""Problems of volume snapshots. Each names the volume, so that it keeps its id while one attempt follows another."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Any, Final

from cloudless.api.v1 import volumesnapshot_pb2 as pb
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.snapshotschedule.model import is_default
from cloudless.wording import span

PENDING_MS_MAX: Final = 15 * 60_000


def problems(facts: Facts) -> Iterator[Problem]:
    volumes = {(each.metadata.namespace, each.metadata.name) for each in facts.volumes if not each.deleting}
    by_volume: dict[tuple[str, str], list[Any]] = defaultdict(list)
    for snapshot in sorted(facts.snapshots, key=lambda each: each.created_at_ms):
        if not snapshot.deleting and (key := (snapshot.metadata.namespace, snapshot.spec.volume)) in volumes:
            by_volume[key].append(snapshot)
    for (namespace, volume), taken in by_volume.items():
        ready = [each for each in taken if each.status.phase == pb.SNAPSHOT_PHASE_READY]
        later = [each for each in taken if not ready or each.created_at_ms > ready[-1].created_at_ms]
        failed = [each for each in later if each.status.phase == pb.SNAPSHOT_PHASE_FAILED]
        pending = [each for each in taken if each.status.phase == pb.SNAPSHOT_PHASE_PENDING]
        left = f"the last good one is {span(facts.now_ms - ready[-1].created_at_ms)} old" if ready else "it has none"
        step = f"see `cloudlessctl describe volume {volume} -n {namespace}`"
        if failed:
            cause = f"snapshot {failed[-1].metadata.name} failed: {failed[-1].status.message}; {left}"
            severity = Severity.WARNING if is_default(failed[-1]) else Severity.ERROR
            yield Problem(severity, "volume", volume, "SnapshotFailed", cause, step, namespace)
        capturing = any(each.status.phase == pb.SNAPSHOT_PHASE_CAPTURING for each in taken)
        if pending and not capturing and (waits_ms := facts.now_ms - pending[0].created_at_ms) > PENDING_MS_MAX:
            cause = f"snapshot {pending[0].metadata.name} has waited {span(waits_ms)}: {pending[0].status.message}"
            yield Problem(Severity.WARNING, "volume", volume, "SnapshotPending", cause, step, namespace)
