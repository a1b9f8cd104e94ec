"""Finds the log archive. Its settings are those of its bucket: a label, the quota and an expiry rule (ADR 0073)."""

from typing import Final

from cloudless.coordinator.core.state import State
from cloudless.core.storage.bucket_access import LOG_ARCHIVE
from cloudless.resources.bucket.model import Bucket

NAMESPACE, BUCKET = LOG_ARCHIVE
LABEL: Final = "cloudless.dev/log-archive"


def archive_bucket(state: State) -> Bucket | None:
    """Returns the log archive's bucket, or None; also while the archive is disabled, because its lines stay
    readable."""
    bucket = state.table(Bucket).get(LOG_ARCHIVE)
    return bucket if bucket is not None and LABEL in bucket.metadata.labels else None


def is_archiving(state: State) -> bool:
    bucket = archive_bucket(state)
    return bucket is not None and bucket.metadata.labels[LABEL] == "enabled"


def retention_ms(bucket: Bucket) -> int:
    """Returns how long the archive keeps lines; 0 if they are deleted only for the quota."""
    rules = (rule for rule in bucket.spec.expiry if not (rule.disabled or rule.prefix or rule.tags))
    return min((rule.after_ms for rule in rules if rule.after_ms), default=0)
