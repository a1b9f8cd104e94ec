"""Defines and validates the parts of a volume's spec about snapshots and failover."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.storage.volume_tasks import SnapshotHook
from cloudless.core.syntax.labels import is_dns_label, is_dns_name
from cloudless.core.violations import Violation

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2

KEEP: Final = 7  # default number of scheduled snapshots to keep
KEEP_MAX: Final = 200
HOOK_TIMEOUT_MS: Final = 30_000  # the default
FAILOVER_AFTER_MS_MIN: Final = 60_000
_FAILOVER_AFTER_MS_MAX: Final = 30 * 86_400_000
_STEP_MS_MAX: Final = 300_000  # of a hook and of a pause; less than a task may stall
_COMMAND_LENGTH_MAX: Final = 4096
_ENDPOINT: Final = re.compile(r"https?://([A-Za-z0-9.-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\])(:[0-9]{1,5})?/?")
_BUCKET: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{1,253}[A-Za-z0-9]")
_REGION: Final = re.compile(r"[A-Za-z0-9-]{0,63}")
_PREFIX: Final = re.compile(r"(\w[\w.=-]*(/\w[\w.=-]*)*/?)?", re.ASCII)
_PREFIX_LENGTH_MAX: Final = 256


@quick_frozen
class SnapshotDestination:
    """Names a bucket of an S3 service outside the fabric."""

    endpoint: str = ""
    region: str = ""
    bucket: str = ""
    prefix: str = ""
    secret: str = ""

    @property
    def is_sealed(self) -> bool:
        """Returns whether `secret` names credentials that coordinators keep apart from secrets, as no manifest can."""
        return "/" in self.secret


def location_of(to: SnapshotDestination | volume_pb2.SnapshotDestination) -> str:
    """Returns the destination as a URL of endpoint, bucket and prefix."""
    return "/".join(part.strip("/") for part in (to.endpoint, to.bucket, to.prefix) if part)


@quick_frozen
class SnapshotPolicy:
    """Specifies when and how snapshots of a volume are taken, and where they are stored."""

    schedule: str = ""
    time_zone: str = ""
    keep: int = 0
    keep_for_ms: int = quantity("duration", key="keepFor")
    hook: SnapshotHook | None = None
    max_pause_ms: int = quantity("duration", key="maxPause")
    destination: SnapshotDestination | None = None


@quick_frozen
class VolumeSource:
    """Names the snapshot that a new volume starts from."""

    snapshot: str = ""


@quick_frozen
class FailoverPolicy:
    """Continues from the standby or the latest snapshot on another node when the volume's node is offline."""

    after_ms: int = quantity("duration", key="after")


def policy_violations(
    snapshots: SnapshotPolicy | None, source: VolumeSource | None, failover: FailoverPolicy | None
) -> Iterator[Violation]:
    """Yields the violations of a volume's snapshot policy, source and failover, where they are set."""
    if snapshots is not None:
        yield from _schedule(snapshots, "spec.snapshots")
        if not 0 <= snapshots.max_pause_ms <= _STEP_MS_MAX:
            yield Violation("spec.snapshots.maxPause", "the duration is out of range", "use at most 5m")
        if snapshots.hook is not None:
            yield from _validate_hook(snapshots.hook, "spec.snapshots.hook")
        if snapshots.destination is not None:
            yield from destination_violations(snapshots.destination, "spec.snapshots.destination")
    if source is not None and not is_dns_name(source.snapshot):
        what = f"{source.snapshot[:80]!r} is not a valid name"
        yield Violation("spec.source.snapshot", what, "name a snapshot; see `cloudlessctl volume snapshots`")
    if failover is not None and not FAILOVER_AFTER_MS_MIN <= failover.after_ms <= _FAILOVER_AFTER_MS_MAX:
        yield Violation("spec.failover.after", "a duration from 1m to 30d is required", "write after: 10m")


def _schedule(policy: SnapshotPolicy, path: str) -> Iterator[Violation]:
    """Validates the cron expression, time zone and retention of a snapshot policy."""
    from cloudless.core.syntax import cron  # slow to load, and most volumes have no schedule

    if not policy.schedule:
        if policy.time_zone or policy.keep or policy.keep_for_ms:
            what = "timeZone, keep and keepFor apply only to scheduled snapshots"
            yield Violation(f"{path}.schedule", what, "add a schedule, such as '@daily', or remove them")
        return
    if (problem := cron.problem(policy.schedule)) is not None:
        yield Violation(f"{path}.schedule", problem.message, problem.remedy)
    if policy.time_zone and policy.time_zone not in cron.zone_names():
        what = f"{policy.time_zone[:80]!r} is not a time zone"
        yield Violation(f"{path}.timeZone", what, "use a name such as Europe/Berlin")
    if not 0 <= policy.keep <= KEEP_MAX:
        yield Violation(f"{path}.keep", f"{policy.keep} is out of range", f"use 1 to {KEEP_MAX}")
    if policy.keep_for_ms < 0:
        yield Violation(f"{path}.keepFor", "a duration cannot be negative", "leave it out or raise it")


def _validate_hook(hook: SnapshotHook, path: str) -> Iterator[Violation]:
    if not hook.command or not hook.command[0]:
        yield Violation(f"{path}.command", "a command is required", "write it like [psql, -c, CHECKPOINT]")
    elif sum(len(word) + 1 for word in hook.command) > _COMMAND_LENGTH_MAX:
        yield Violation(f"{path}.command", "the command is too long", f"use at most {_COMMAND_LENGTH_MAX} characters")
    elif any("\0" in word for word in hook.command):
        yield Violation(f"{path}.command", "the command contains a NUL character", "remove it")
    if hook.container and not is_dns_label(hook.container):
        what = f"{hook.container[:80]!r} is not a valid name"
        yield Violation(f"{path}.container", what, "name a container of a workload that uses the volume")
    if not 0 <= hook.timeout_ms <= _STEP_MS_MAX:
        yield Violation(f"{path}.timeout", "the duration is out of range", "use at most 5m")


def destination_violations(to: SnapshotDestination, path: str) -> Iterator[Violation]:
    if not _ENDPOINT.fullmatch(to.endpoint):  # not quoted: it may hold a password
        yield Violation(f"{path}.endpoint", "a URL without a path or user is required", "write https://HOST[:PORT]")
    if not _BUCKET.fullmatch(to.bucket):
        yield Violation(f"{path}.bucket", f"{to.bucket[:80]!r} is not a bucket name", "name a bucket that exists")
    if not _REGION.fullmatch(to.region):
        yield Violation(f"{path}.region", f"{to.region[:80]!r} is not a region", "write it like eu-central-1")
    if len(to.prefix) > _PREFIX_LENGTH_MAX or not _PREFIX.fullmatch(to.prefix):
        remedy = f"use at most {_PREFIX_LENGTH_MAX} letters, digits and ._=-/, as in backups/"
        yield Violation(f"{path}.prefix", f"{to.prefix[:80]!r} is not a valid prefix", remedy)
    if not is_dns_name(to.secret):
        remedy = "name a Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and PASSWORD"
        yield Violation(f"{path}.secret", f"{to.secret[:80]!r} is not a valid name", remedy)
