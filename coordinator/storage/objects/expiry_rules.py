"""Decides what expiry rules delete, and up to which time the clock is trusted for that."""

from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.api.v1.object_pb2 import ObjectAttributes
from cloudless.coordinator.core.fabric_time import ClockStability
from cloudless.coordinator.storage.objects import records, uploads, writes
from cloudless.coordinator.storage.objects.commands import StoredUpload, StoredVersion
from cloudless.coordinator.storage.objects.draft import ObjectEdits
from cloudless.coordinator.tables.view import View
from cloudless.core.model import Node, NodeState
from cloudless.resources.bucket.model import Bucket, ExpiryRule

CREDIBLE_MS: Final = 1_577_836_800_000  # 2020; a device without a hardware clock starts in 1970
SKEW_MS_MAX: Final = 3_600_000
SETTLE_MS: Final = 3_600_000  # after the clock has jumped
CATCH_UP: Final = 10  # the trusted time advances by at most so many times the time that was seen to pass


def clock_doubt(now_ms: int, clock_stability: ClockStability, nodes: Iterable[Node]) -> str:
    """Returns why the clock is too doubtful for anything to expire now; empty if it is not."""
    if now_ms < CREDIBLE_MS:
        return "the clock is not set"
    if clock_stability.before_ms is not None and now_ms - clock_stability.since_ms < SETTLE_MS:
        return "the clock has jumped within the last hour"
    behind = [node.clock_skew_ms < -SKEW_MS_MAX for node in nodes if node.state is NodeState.READY]
    if 2 * sum(behind) > len(behind):
        return "the clock is more than an hour ahead of most nodes"
    return ""


def trusted_time(trusted_ms: int, *, now_ms: int, elapsed_ms: int) -> int:
    """Returns the next trusted time. A clock that is years ahead after a restart looks like a long outage, and no check
    can tell the two apart; so trusted time catches up slowly in both."""
    return max(trusted_ms, min(now_ms, trusted_ms + CATCH_UP * elapsed_ms)) if trusted_ms else now_ms


def active_rules(bucket: Bucket) -> list[ExpiryRule]:
    return [rule for rule in bucket.spec.expiry if not rule.disabled]


def version_expired(bucket: Bucket, version: StoredVersion, time_ms: int) -> bool:
    """Returns whether a rule expires the version. For a latest delete marker: whether it may go once it is the only
    one."""
    for rule in _rules_for(bucket, version.key):
        if version.replaced_ms:
            due = _is_due(version.replaced_ms, rule.noncurrent_after_ms, time_ms)
        elif version.data:
            due = _is_due(version.modified_ms, rule.after_ms, time_ms)
        else:
            due = _is_due(version.modified_ms, rule.after_ms or rule.noncurrent_after_ms, time_ms)
        if due and (not rule.tags or _has_tags(version.attributes, rule)):
            return True
    return False


def upload_expired(bucket: Bucket, upload: StoredUpload, time_ms: int) -> bool:
    """Returns whether an expiry rule that matches the upload's key and tags is due for it."""
    return any(
        _is_due(upload.created_ms, rule.uploads_after_ms, time_ms) and _has_tags(upload.attributes, rule)
        for rule in _rules_for(bucket, upload.key)
    )


def expire_version(key: bytes, version_id: str, time_ms: int, draft: ObjectEdits) -> None:
    """Deletes the version in the draft if it is still expired: it, its tags or the rules may have changed since the
    scan."""
    history = draft.history(key)
    version = history.find(version_id)
    if version is None or not version_expired(draft.bucket, version, time_ms):
        return
    if version.visible:
        writes.delete_latest(draft, key)
    elif version.replaced_ms or is_only_version(draft.view, draft.bucket.uid, key):
        history.remove(version)


def expire_upload(key: bytes, upload_id: str, time_ms: int, draft: ObjectEdits) -> None:
    """Aborts the multipart upload in the draft, if it exists and has expired."""
    upload = records.find_upload(draft.view, draft.bucket.uid, key, upload_id)
    if upload is not None and upload_expired(draft.bucket, upload, time_ms):
        uploads.abort_upload(draft, key, upload_id)


def is_only_version(view: View, bucket_uid: int, key: bytes) -> bool:
    """Returns whether the key has exactly one stored version, counting delete markers."""
    return len(records.newest_versions(view, bucket_uid, key, 2)) == 1


def _rules_for(bucket: Bucket, key: bytes) -> Iterator[ExpiryRule]:
    return (rule for rule in bucket.spec.expiry if not rule.disabled and key.startswith(rule.prefix.encode()))


def _is_due(stamp_ms: int, after_ms: int, time_ms: int) -> bool:
    """Returns whether the age limit is set, and a credible timestamp is at least that old."""
    return after_ms > 0 and CREDIBLE_MS <= stamp_ms <= time_ms - after_ms


def _has_tags(attributes: bytes, rule: ExpiryRule) -> bool:
    tags = {(tag.key, tag.value) for tag in ObjectAttributes.FromString(attributes).tags}
    return all((tag.key, tag.value) in tags for tag in rule.tags)
