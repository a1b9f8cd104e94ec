"""Defines what coordinators and agents agree on about the jobs that run the steps of workflows."""

from __future__ import annotations

from typing import Final

from cloudless.core.nodes.leases import EARLIER_LEASE_MS, LEASE_MS_MIN
from cloudless.core.quick import replace
from cloudless.core.rules import defaults
from cloudless.core.spec import NO_RETRIES, RestartPolicy, RestartPolicyKind, StepAttempt, WorkloadSpec, WorkloadType
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.limits import VALUE_BYTES_MAX
from cloudless.workflow.engine.values import json_values

UNMASKED_VARIABLE: Final = "CLOUDLESS_UNMASKED_OUTPUT"  # of a job: top-level fields of its output, with commas
EARLY_VARIABLE: Final = "CLOUDLESS_EARLY_START"  # of a job: "true" if its program waits for the input file
NOT_BEGUN: Final = "AttemptNotBegun"
VOLUME: Final = "cloudless-step"  # holds a container's input, output and files
VARIABLES: Final = frozenset(
    f"CLOUDLESS_{name}" for name in ("INPUT", "OUTPUT", "FILES", "FILES_URL", "STEP_KEY", "RUN_ID", "ATTEMPT")
)
LOG_TAIL_BYTES: Final = 64 * 2**10  # of one container's log, which the coordinators keep
LOG_TAILS_BYTES_MAX: Final = 256 * 2**10  # of all containers of an attempt
OUTPUT_FILE_BYTES_MAX: Final = 8 * VALUE_BYTES_MAX  # leaves room for indentation and escapes
STORED_OUTPUT_BYTES_MAX: Final = 16 * 2**20  # in the bucket; the agent parses it, to remove secrets
INVALID_OUTPUT: Final = "InvalidOutput"
CHECKPOINT_NOT_STORED: Final = "CheckpointNotStored"  # only adds to the message of an attempt that has failed
OUTPUT_TOO_LARGE: Final = "OutputTooLarge"


def job_of(spec: WorkloadSpec, timeout_ms: int = 0) -> WorkloadSpec:
    """Returns a step's `job` as it is submitted, with its defaults. It never restarts, because the step's retries would
    multiply, and a node that is cut off stops it by the step's timeout. Without one, it stops after a day by default,
    because the step is retried elsewhere."""
    never = RestartPolicy(RestartPolicyKind.NEVER, NO_RETRIES)
    job = defaults.spec_of(replace(spec, type=WorkloadType.JOB, restart_policy=never, completion=None))
    lease_ms = spec.disruption.lease_duration_ms or EARLIER_LEASE_MS
    if timeout_ms:
        lease_ms = min(lease_ms, max(timeout_ms, LEASE_MS_MIN))
    return replace(job, disruption=replace(job.disruption, lease_duration_ms=lease_ms))


def awaits_input(spec: WorkloadSpec) -> bool:
    """Returns whether a step's job may start before it has its input, and so before its attempt has begun."""
    if spec.step is None or spec.step.downloads or spec.init_containers or len(spec.containers) != 1:
        return False
    return any((variable.name, variable.value) == (EARLY_VARIABLE, "true") for variable in spec.containers[0].env)


def files_prefix(step: StepAttempt) -> str:
    """Returns the bucket prefix of a step's files, which is the same for all attempts, so later steps can name them."""
    return f"{step.prefix}files/"


def run_prefix(step: StepAttempt) -> str:
    """Returns the bucket prefix of the step's run: WORKFLOW/RUN/."""
    return "".join(f"{part}/" for part in step.prefix.split("/")[:2])


def output_key(step: StepAttempt) -> str:
    return f"{step.prefix}outputs/{step.attempt}.json"


def log_key(step: StepAttempt, container: str) -> str:
    return f"{step.prefix}logs/{step.attempt}/{container}.log"


def logged_containers(spec: WorkloadSpec) -> list[str]:
    """Returns the names of the containers whose logs are kept. The first is the default."""
    return [container.name for container in (*spec.containers, *spec.init_containers)]


def tail_bytes(containers: int) -> int:
    """Returns how many bytes of log tail each container may keep, given the number of containers."""
    return min(LOG_TAIL_BYTES, LOG_TAILS_BYTES_MAX // containers)


def canonical_output(text: str | bytes) -> str:
    """Returns a job's output as canonical JSON. Raises InvalidArgument (InvalidOutput, OutputTooLarge)."""
    try:
        return json_values.canonical(text, "the output in CLOUDLESS_OUTPUT")
    except InvalidArgument as error:
        if error.reason == "ValueTooLarge":
            raise output_too_large(len(text)) from None
        raise InvalidArgument(error.message, reason=INVALID_OUTPUT) from None


def output_too_large(size_bytes: int) -> InvalidArgument:
    """Returns the error for a step's output of this size, which exceeds the limit."""
    return InvalidArgument(
        f"the output in CLOUDLESS_OUTPUT has {size_bytes:,} bytes, and the limit is {VALUE_BYTES_MAX // 1024} KiB, "
        f"or {STORED_OUTPUT_BYTES_MAX // 2**20} MiB with spec.bucket; put larger data into CLOUDLESS_FILES",
        reason=OUTPUT_TOO_LARGE,
    )
