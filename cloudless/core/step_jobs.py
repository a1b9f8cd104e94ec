"""What coordinators and agents agree on about the jobs that run the steps of workflows."""

from __future__ import annotations

from typing import Final

from cloudless.core import defaults
from cloudless.core.leases import LEASE_MS_MIN
from cloudless.core.quick import replace
from cloudless.core.spec import NO_RETRIES, RestartPolicy, RestartPolicyKind, StepAttempt, WorkloadSpec, WorkloadType

VOLUME: Final = "cloudless-step"  # holds a container's input, output and files
LOG_TAIL_BYTES: Final = 64 * 2**10  # of one container's log, which the coordinators keep
LOG_TAILS_BYTES_MAX: Final = 256 * 2**10  # of all containers of an attempt


def job_of(spec: WorkloadSpec, timeout_ms: int = 0) -> WorkloadSpec:
    """A step's `job` as it is submitted, with its defaults. It never restarts, because the step's retries would
    multiply, and a node that is cut off stops it by the step's timeout."""
    never = RestartPolicy(RestartPolicyKind.NEVER, NO_RETRIES)
    job = defaults.spec_of(replace(spec, type=WorkloadType.JOB, restart_policy=never, completion=None))
    if not timeout_ms:
        return job
    lease_ms = min(job.disruption.lease_duration_ms, max(timeout_ms, LEASE_MS_MIN))
    return replace(job, disruption=replace(job.disruption, lease_duration_ms=lease_ms))


def files_prefix(step: StepAttempt) -> str:
    """The same for all attempts, so that later steps can name the files."""
    return f"{step.prefix}files/"


def log_key(step: StepAttempt, container: str) -> str:
    return f"{step.prefix}logs/{step.attempt}/{container}.log"
