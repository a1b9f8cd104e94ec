"""Defines and validates the updates of an app. Each class has the fields of its message in app_update.proto."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import TYPE_CHECKING, Annotated, Any, Final

from cloudless.core.fields import Declared, quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.syntax.labels import is_dns_name
from cloudless.core.violations import Violation
from cloudless.errors import FailedPrecondition

if TYPE_CHECKING:
    from cloudless.api.v1 import app_update_pb2

TIMEOUT_MS: Final = 900_000  # the defaults
SETTLE_MS: Final = 60_000
KEEP: Final = 3
SETTLING: Final = "healthy; it must not crash for "  # begins the message of an update whose workloads are ready
BUSY: Final = "cannot be changed now"
_KEEP_MAX: Final = 50
_DURATION_MS_MAX: Final = 86_400_000
_EXCLUDED_MAX: Final = 100


@quick_frozen
class AppUpdatePolicy:
    schedule: str = ""
    time_zone: str = ""
    report_only: bool = False
    restore_data: bool = False
    exclude_volumes: tuple[str, ...] = ()
    timeout_ms: int = quantity("duration", key="timeout")
    settle_ms: int = quantity("duration", key="settle")
    keep: int = 0


POLICY_DOCS: Final[dict[str, Declared | str]] = {
    "schedule": "Cron expression, such as '0 4 * * *'. When left out, the app is updated only on request.",
    "time_zone": Declared(
        "Time zone of the schedule, such as Europe/Berlin; UTC when left out.", if_empty="the time zone is UTC"
    ),
    "report_only": "The schedule only reports new images.",
    "restore_data": "Failed images return the volumes to their snapshots even if clients may have written since.",
    "exclude_volumes": "Volumes that updates neither snapshot nor restore, such as a media library.",
    "timeout_ms": Declared(
        "Time in which the new images must be healthy; 15m when left out.", if_empty="the timeout is 15m"
    ),
    "settle_ms": Declared(
        "Time for which they must then run without a crash; 1m when left out.",
        if_empty="the new images must run for 1m",
    ),
    "keep": Declared(
        "How many snapshots from before updates each volume keeps; 3 when left out.", if_empty="3 snapshots are kept"
    ),
}


class AppUpdatePhase(StrEnum):
    PULLING = "Pulling"
    COPYING = "Copying"
    STOPPING = "Stopping"
    SNAPSHOTTING = "Snapshotting"
    VERIFYING = "Verifying"
    REVERTING = "Reverting"
    RESTORING = "Restoring"
    RECOVERING = "Recovering"
    SUCCEEDED = "Succeeded"
    ABORTED = "Aborted"
    ROLLED_BACK = "RolledBack"
    FAILED = "Failed"


ENDED: Final = (AppUpdatePhase.SUCCEEDED, AppUpdatePhase.ABORTED, AppUpdatePhase.ROLLED_BACK, AppUpdatePhase.FAILED)
STOPPED: Final = (AppUpdatePhase.REVERTING, AppUpdatePhase.RESTORING)  # the app is stopped for a restore
_ACTIVITIES: Final[Mapping[AppUpdatePhase | None, str]] = {
    AppUpdatePhase.PULLING: "pulls the new images",
    AppUpdatePhase.SNAPSHOTTING: "saves the data",
    AppUpdatePhase.VERIFYING: "runs the new images",
    AppUpdatePhase.REVERTING: "stops the app for its rollback",
    AppUpdatePhase.RESTORING: "returns to the old data",
    AppUpdatePhase.RECOVERING: "runs the old version",
}
_OF_RESTORES: Final[Mapping[AppUpdatePhase | None, str]] = {
    AppUpdatePhase.REVERTING: "stops the app",
    AppUpdatePhase.RECOVERING: "starts the app",
}


@quick_frozen
class AppImageChange:
    reference: str = ""
    before: str = ""
    after: str = ""


@quick_frozen
class AppUpdateWorkload:
    name: str = ""
    condition: str = ""
    images: Mapping[str, str] = dataclasses.field(default_factory=dict)


@quick_frozen
class AppUpdateVolume:
    name: str = ""
    shared: bool = False
    copy: str = ""
    before: str = ""
    kept: str = ""
    epoch: int = 0  # an attachment raises the volume's, so a snapshot is complete only while the two are equal
    restored: bool = False


@quick_frozen
class AppUpdate:
    number: int = 0
    id: int = 0
    phase: AppUpdatePhase | None = None
    actor: str = ""
    restore_data: bool = False
    undoes: int = 0
    revision: int = 0
    images: tuple[AppImageChange, ...] = ()
    workloads: tuple[AppUpdateWorkload, ...] = ()
    volumes: tuple[AppUpdateVolume, ...] = ()
    cause: str = ""
    message: str = ""
    started_at_ms: int = 0
    phase_since_ms: int = 0
    restarts: int = 0
    restarted_at_ms: int = 0
    retries: int = 0
    replica: str = ""
    undoes_revision: Annotated[int, Since(18)] = 0
    watched_routes: Annotated[tuple[str, ...], Since(19)] = ()
    restores: Annotated[str, Since(19)] = ""
    stops: Annotated[tuple[str, ...], Since(20)] = ()

    @property
    def was_asked_to_return(self) -> bool:
        """Returns whether a user began it to go back, so that its rollback is no failure."""
        return bool(self.undoes or self.undoes_revision or self.restores)


@quick_frozen
class AppUpdateState:
    updates: tuple[AppUpdate, ...] = ()
    checked_at_ms: int = 0
    available: tuple[AppImageChange, ...] = ()
    unchecked: Mapping[str, str] = dataclasses.field(default_factory=dict)
    obstacle: str = ""
    failed_digests: tuple[str, ...] = ()
    scheduled_until_ms: int = 0
    schedule: str = ""

    @property
    def running(self) -> AppUpdate | None:
        return self.updates[-1] if self.updates and self.updates[-1].phase not in ENDED else None


def update_violations(policy: AppUpdatePolicy, path: str = "spec.updates") -> Iterator[Violation]:
    from cloudless.core.syntax import cron  # slow to load

    if not policy.schedule and (policy.time_zone or policy.report_only):
        what = "timeZone and reportOnly apply only to a schedule"
        yield Violation(f"{path}.schedule", what, "add a schedule, such as '@daily', or remove them")
    if policy.schedule and (problem := cron.problem(policy.schedule)) is not None:
        yield Violation(f"{path}.schedule", problem.message, problem.remedy)
    if policy.time_zone and policy.time_zone not in cron.zone_names():
        what = f"{policy.time_zone[:80]!r} is not a time zone"
        yield Violation(f"{path}.timeZone", what, "use a name such as Europe/Berlin")
    for key, duration_ms in (("timeout", policy.timeout_ms), ("settle", policy.settle_ms)):
        if duration_ms and not 1_000 <= duration_ms <= _DURATION_MS_MAX:
            yield Violation(f"{path}.{key}", "the duration is out of range", "use 1s to 24h")
    if not 0 <= policy.keep <= _KEEP_MAX:
        yield Violation(f"{path}.keep", f"{policy.keep} is out of range", f"use 1 to {_KEEP_MAX}")
    if len(policy.exclude_volumes) > _EXCLUDED_MAX:
        yield Violation(f"{path}.excludeVolumes", "there are too many", f"name at most {_EXCLUDED_MAX}")
    for name in policy.exclude_volumes[:_EXCLUDED_MAX]:
        if not is_dns_name(name):
            what = f"{name[:80]!r} is not a valid name"
            yield Violation(f"{path}.excludeVolumes", what, "name a volume; see `cloudlessctl get volumes`")


def is_running(update: app_update_pb2.AppUpdate) -> bool:
    """Returns whether an update, given as a message of the API, has not ended."""
    return _phase_of(update) not in ENDED


def activity(update: app_update_pb2.AppUpdate) -> str:
    """Describes what an update, given as a message of the API, is doing; empty if it has ended."""
    return describe_step(update, _phase_of(update)) if is_running(update) else ""


def blocks_changes(update: app_update_pb2.AppUpdate | AppUpdate) -> bool:
    """Returns whether the app must not be changed now. In any other phase, a change ends the update."""
    phase = update.phase if isinstance(update, AppUpdate) else _phase_of(update)
    was_asked = update.undoes or update.undoes_revision or update.restores
    return phase in STOPPED or (phase is AppUpdatePhase.RECOVERING and bool(was_asked))


def subject_of(update: app_update_pb2.AppUpdate | AppUpdate) -> str:
    """Names an update for people. One without images of its own is the way back from a deployed revision."""
    if update.restores:
        return f"the restore of point {update.restores}"
    return (
        f"the return from revision {update.revision}"
        if update.revision and not update.images
        else f"update {update.number}"
    )


def describe_step(update: app_update_pb2.AppUpdate | AppUpdate, phase: AppUpdatePhase | None) -> str:
    """Describes what an update does in this phase. `update` is an AppUpdate or its message."""
    doing = (_OF_RESTORES.get(phase) if update.restores else None) or _ACTIVITIES.get(phase, "is in progress")
    return f"{subject_of(update)} {doing}" + (f": {update.message}" if update.message else "")


def in_progress(namespace: str, name: str, step: str) -> FailedPrecondition:
    """Returns the error for a change of an app while its update is at `step`."""
    return FailedPrecondition(
        f"app {name} {BUSY}: {step}",
        reason="UpdateInProgress",
        remedy=f"wait for it, or end it: cloudlessctl app update {name} -n {namespace} --cancel",
    )


def _phase_of(update: Any) -> AppUpdatePhase | None:
    """Converts the phase of a protobuf update to `AppUpdatePhase`, or None if it is unknown."""
    value = update.DESCRIPTOR.fields_by_name["phase"].enum_type.values_by_number.get(update.phase)
    return AppUpdatePhase.__members__.get(value.name.removeprefix("APP_UPDATE_PHASE_")) if value else None
