"""Lets the command of a `compose run` have the caller's streams, although a container has none to attach to.

The job's spec has the command that really runs, so that policies and the planner judge it. With the annotation, the
node is given a container that only waits, and the client runs the command in it as an exec.
"""

from __future__ import annotations

from typing import Final

from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadSpec

SCHEMA: Final = 20  # an earlier coordinator would start the command itself as well
_ATTACHED: Final = "compose.cloudless.dev/attached"
_WAITING: Final = ("/bin/sh", "-c", "read never")


def attached(spec: WorkloadSpec) -> WorkloadSpec:
    return replace(spec, replica_annotations={**spec.replica_annotations, _ATTACHED: "true"})


def for_node(spec: WorkloadSpec) -> WorkloadSpec:
    """Returns an attached spec with a first container that only waits, and any other spec unchanged."""
    if _ATTACHED not in spec.replica_annotations:
        return spec
    first = replace(spec.containers[0], command=_WAITING, args=(), stdin=True, tty=False, init=False)
    return replace(spec, containers=(replace(first, stop_signal="SIGKILL"), *spec.containers[1:]))
