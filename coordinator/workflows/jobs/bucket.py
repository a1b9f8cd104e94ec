"""Refuses work whose results would be lost because the workflow's bucket does not exist. Pure."""

from typing import Final

from cloudless.api.v1 import workflow_pb2
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.errors import FailedPrecondition
from cloudless.resources.bucket.model import Bucket

MISSING: Final = "BucketMissing"


def absence(state: State, namespace: str, bucket: str) -> FailedPrecondition | None:
    """Returns the error for a named bucket that does not exist, or None."""
    if not bucket or (namespace, bucket) in state.table(Bucket):
        return None
    return FailedPrecondition(
        f"bucket {bucket} does not exist, so the workflow's jobs cannot store files, large outputs or logs",
        reason=MISSING,
        remedy=f"create it with: cloudlessctl bucket create {bucket} -n {namespace}",
    )


def require(state: State, version: WorkflowVersion) -> None:
    """Raises FailedPrecondition (BucketMissing) if the workflow uses files and its bucket is missing. One that would
    lose only its logs may run."""
    uses_files = b"CLOUDLESS_FILES" in version.spec or any(node.files for node in graph_of(version).definition.nodes)
    if uses_files and (
        error := absence(state, version.namespace, workflow_pb2.WorkflowSpec.FromString(version.spec).bucket)
    ):
        raise error
