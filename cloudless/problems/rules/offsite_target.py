"""Finds problems of the off-site target itself: failed copies of the control plane and of images, and a suspension."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.bucket.snapshots import RESTORING
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.api.v1 import bucket_pb2


def problems(facts: Facts) -> Iterator[Problem]:
    if facts.offsite is None:
        return
    is_suspended = facts.offsite.HasField("suspended")
    if is_suspended and (unfinished := unfinished_restore(facts.buckets)):
        yield unfinished
    elif is_suspended:
        cause = "this fabric was restored from its off-site target, and makes no off-site copies"
        step = "if the original fabric is gone, run `cloudlessctl backup target --take-over`"
        yield Problem(Severity.WARNING, "backup", "", "OffsiteSuspended", cause, step)
    if failed := next((copy for copy in facts.offsite.copies if copy.failure), None):
        cause = f"the off-site copy of the {f'{failed.kind} {failed.name}'.strip()} failed: {failed.failure}"
        yield Problem(Severity.WARNING, "backup", "", "OffsiteCopyFailed", cause, "see `cloudlessctl backup target`")


def unfinished_restore(buckets: Iterable[bucket_pb2.Bucket]) -> Problem | None:
    """Returns the problem of a fabric restored from its off-site target, if some of these buckets still lack their
    objects."""
    names = [
        f"{bucket.metadata.namespace}/{bucket.metadata.name}"
        for bucket in buckets
        if RESTORING in bucket.metadata.labels
    ]
    if not names:
        return None
    cause = f"the restore of this fabric is not finished: bucket {listed(names)} is incomplete, so apps cannot use it"
    step = (
        "if the restore has stopped, run its command again; to keep a bucket as it is, run "
        f"`cloudlessctl label bucket NAME {RESTORING}-`"
    )
    return Problem(Severity.ERROR, "backup", "", "RestoreUnfinished", cause, step)
