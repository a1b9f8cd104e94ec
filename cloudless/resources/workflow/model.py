"""Defines workflows. Each class has the fields of its message in workflow.proto; `docs` describes them.

A field named `*_json` holds canonical JSON text, or is empty if it is not set.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from enum import StrEnum
from typing import Annotated

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since, members_since
from cloudless.core.spec import BatchCommand, ConcurrencyPolicy, Metadata, MissedRuns, SecretKeyReference, WorkloadSpec


class WorkflowOnError(StrEnum):
    FAIL = "Fail"
    INCIDENT = "Incident"
    CONTINUE = "Continue"


class StepOnLost(StrEnum):
    RETRY = "Retry"
    INCIDENT = "Incident"


@members_since(
    17,
    "NONE_FAILED",
    "NONE_SKIPPED",
    "NONE_FAILED_ONE_SUCCEEDED",
    "ALL_SKIPPED",
    "ONE_DONE",
    "ALL_DONE_ONE_SUCCEEDED",
    "ALWAYS",
)
class StepTrigger(StrEnum):
    ALL_SUCCEEDED = "allSucceeded"
    ALL_DONE = "allDone"
    ALL_FAILED = "allFailed"
    ONE_SUCCEEDED = "oneSucceeded"
    ONE_FAILED = "oneFailed"
    NONE_FAILED = "noneFailed"
    NONE_SKIPPED = "noneSkipped"
    NONE_FAILED_ONE_SUCCEEDED = "noneFailedOneSucceeded"
    ALL_SKIPPED = "allSkipped"
    ONE_DONE = "oneDone"
    ALL_DONE_ONE_SUCCEEDED = "allDoneOneSucceeded"
    ALWAYS = "always"


@members_since(18, "FIRST_FAILURE")
class WorkflowOutcome(StrEnum):
    ALL_STEPS = "AllSteps"
    LAST_STEPS = "LastSteps"
    FIRST_FAILURE = "FirstFailure"


class ScheduleTimetable(StrEnum):
    TRIGGER = "Trigger"
    DATA_INTERVAL = "DataInterval"
    PARTITION = "Partition"
    ONCE = "Once"


@quick_frozen
class WorkflowSchedule:
    """Starts runs at the times of a cron expression, or with a fixed period."""

    cron: str = ""
    time_zone: str = ""
    concurrency: ConcurrencyPolicy | None = None
    missed: MissedRuns | None = None
    suspend: bool = False
    every_ms: Annotated[int, Since(17)] = quantity("age", key="every")
    start: Annotated[str, Since(17)] = ""
    end: Annotated[str, Since(17)] = ""
    input_json: Annotated[str, Since(17)] = quantity("json", key="input", default="")
    times: Annotated[tuple[str, ...], Since(17)] = ()
    timetable: Annotated[ScheduleTimetable | None, Since(18)] = None
    window_ms: Annotated[int, Since(18)] = quantity("age", key="window")
    intervals: Annotated[tuple[str, ...], Since(18)] = ()


@quick_frozen
class WorkflowStart:
    """Starts runs. Exactly one field is set."""

    message: str = ""
    datasets: Annotated[tuple[str, ...], Since(17)] = quantity("names", key="datasets", default=())
    partitions_json: Annotated[str, Since(17)] = quantity("json", key="partitions", default="")


@quick_frozen
class WorkflowProvider:
    """Describes an OpenAI-compatible server."""

    name: str = ""
    url: str = ""
    model: str = ""
    api_key: SecretKeyReference | None = None


@quick_frozen
class WorkflowPrompt:
    """Holds one version of a prompt. Both texts are templates."""

    name: str = ""
    version: int = 0
    system: str = ""
    text: str = ""


@quick_frozen
class WorkflowMail:
    """Describes the SMTP server for notifications."""

    url: str = ""
    sender: str = ""
    username: str = ""
    password: SecretKeyReference | None = None


@quick_frozen
class WorkflowLineage:
    """Describes the receiver of OpenLineage events."""

    url: str = ""
    namespace: str = ""
    api_key: SecretKeyReference | None = None


@quick_frozen
class WorkflowBpmn:
    xml: str = ""
    process_id: str = ""
    forms: Mapping[str, str] = dataclasses.field(default_factory=dict)
    decisions: Annotated[Mapping[str, str], Since(17)] = dataclasses.field(default_factory=dict)


@quick_frozen
class WorkerStep:
    """Offers a task to an external program, which polls for its type."""

    type: str = ""
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict)


@quick_frozen
class SecretHeader:
    """Sets an HTTP header whose value comes from a secret."""

    name: str = ""
    prefix: str = ""
    secret_key_ref: SecretKeyReference | None = None


@quick_frozen
class HttpStep:
    """Sends an HTTP request. Its output has status, headers and body."""

    method: str = ""
    url: str = ""
    headers: Mapping[str, str] = dataclasses.field(default_factory=dict)
    secret_headers: tuple[SecretHeader, ...] = ()
    body_json: str = quantity("json", key="body", default="")
    accept_status: tuple[int, ...] = ()


@quick_frozen
class WaitStep:
    """Waits for a time or a message. Exactly one of `after`, `until` and `message` is set."""

    after: str = ""
    until: str = ""
    message: str = ""
    key: str = quantity("scalar_string", key="key", default="")


@quick_frozen
class PublishStep:
    """Publishes a message in the namespace."""

    message: str = ""
    key: str = quantity("scalar_string", key="key", default="")
    payload_json: str = quantity("json", key="payload", default="")
    ttl_ms: int = quantity("duration", key="ttl")


@quick_frozen
class StepNotification:
    """Reports a task or a failure. Exactly one of `channel`, `webhook`, `webhook_from` and `mail` is set."""

    webhook: str = ""
    webhook_from: SecretKeyReference | None = None
    mail: tuple[str, ...] = quantity("names", key="mail", default=())
    message: str = ""
    channel: Annotated[str, Since(17)] = ""


@quick_frozen
class FormStep:
    """Gives a user a task, whose answer is the output."""

    title: str = ""
    schema_json: str = quantity("json", key="schema", default="")
    assignee: str = ""
    candidates: tuple[str, ...] = quantity("names", key="candidates", default=())
    notify: tuple[StepNotification, ...] = ()


@quick_frozen
class ApprovalStep:
    """Asks a user for a decision. Its output has approved, comment and by."""

    title: str = ""
    approvers: tuple[str, ...] = quantity("names", key="approvers", default=())
    notify: tuple[StepNotification, ...] = ()
    answer_by_link: Annotated[bool, Since(19)] = False


@quick_frozen
class PromptReference:
    name: str = ""
    version: int = 0


@quick_frozen
class AiStep:
    """Requests a chat completion. Exactly one of `prompt` and `prompt_ref` is set."""

    provider: str = ""
    model: str = ""
    system: str = ""
    prompt: str = ""
    prompt_ref: PromptReference | None = None
    schema_json: str = quantity("json", key="schema", default="")
    temperature: str = quantity("scalar_string", key="temperature", default="")
    max_tokens: int = 0


@quick_frozen
class CallStep:
    """Runs another workflow of the namespace, and waits for its output."""

    workflow: str = ""


@quick_frozen
class SwitchCase:
    """Is one branch of a switch. The first whose condition holds is taken."""

    when: str = quantity("expression", key="when", default="")
    next: str = ""


@quick_frozen
class FailStep:
    """Raises a business error, which is never retried."""

    code: str = ""
    message: str = ""


@quick_frozen
class EndStep:
    """Ends its list of steps successfully, and cancels those that still run."""


@quick_frozen
class StepForEach:
    """Runs the step for each item, as `item` and `index`. Its output is the list of their outputs."""

    items_json: str = quantity("json", key="items", default="")
    parallelism: int = 0
    fail_fast: Annotated[bool, Since(17)] = False


@quick_frozen
class StepLoop:
    """Repeats the step. A condition sees the last round's `output`, and the number of rounds as `index`."""

    condition: str = quantity("expression", key="while", default="")
    until: str = quantity("expression", key="until", default="")
    max_rounds: int = 0


@quick_frozen
class StepRetry:
    max_retries: int = 0
    delay_ms: int = quantity("duration", key="delay")
    factor: str = quantity("scalar_string", key="factor", default="")
    max_delay_ms: int = quantity("duration", key="maxDelay")


@quick_frozen
class StepCatch:
    """Handles an error that remains after the retries."""

    codes: tuple[str, ...] = quantity("names", key="codes", default=())
    next: str = ""
    output_json: str = quantity("json", key="output", default="")


@quick_frozen
class StepInterrupt:
    """Interrupts the step at a time or on a message. Exactly one of `after`, `until`, `every`, `message` is set."""

    after: str = ""
    until: str = ""
    every: str = ""
    message: str = ""
    key: str = quantity("scalar_string", key="key", default="")
    next: str = ""
    code: str = ""
    keep_running: bool = False


@quick_frozen
class StepSensor:
    """Repeats a task until it is ready. Nothing runs between its attempts."""

    every_ms: int = quantity("age", key="every")
    timeout_ms: int = quantity("age", key="timeout")
    until: str = quantity("expression", key="until", default="")


@quick_frozen
class StepCheck:
    name: str = ""
    cel: str = quantity("expression", key="cel", default="")
    warn: bool = False


@quick_frozen
class WorkflowStep:
    """Describes a step. Exactly one of the fields from `job` to `steps` is set."""

    name: str = ""
    needs: tuple[str, ...] = quantity("names", key="needs", default=())
    trigger: StepTrigger | None = None
    when: str = quantity("expression", key="when", default="")
    for_each: StepForEach | None = None
    loop: StepLoop | None = None
    vars_json: str = quantity("json", key="vars", default="")
    job: WorkloadSpec | None = None
    worker: WorkerStep | None = None
    http: HttpStep | None = None
    wait: WaitStep | None = None
    publish: PublishStep | None = None
    form: FormStep | None = None
    approval: ApprovalStep | None = None
    ai: AiStep | None = None
    call: CallStep | None = None
    set_json: str = quantity("json", key="set", default="")
    switch: tuple[SwitchCase, ...] = ()
    fail: FailStep | None = None
    end: EndStep | None = None
    steps: tuple[WorkflowStep, ...] = ()
    input_json: str = quantity("json", key="input", default="")
    output_json: str = quantity("json", key="output", default="")
    output_schema_json: str = quantity("json", key="outputSchema", default="")
    checks: tuple[StepCheck, ...] = ()
    retry: StepRetry | None = None
    timeout_ms: int = quantity("duration", key="timeout")
    catch: tuple[StepCatch, ...] = ()
    interrupts: tuple[StepInterrupt, ...] = ()
    on_error: WorkflowOnError | None = None
    on_lost: StepOnLost | None = None
    reads: tuple[str, ...] = quantity("names", key="reads", default=())
    writes: tuple[str, ...] = quantity("names", key="writes", default=())
    next: tuple[str, ...] = quantity("names", key="next", default=())
    skip_on: Annotated[tuple[str, ...], Since(17)] = quantity("names", key="skipOn", default=())
    start_timeout_ms: Annotated[int, Since(17)] = quantity("duration", key="startTimeout")
    sensor: Annotated[StepSensor | None, Since(17)] = None
    pool: Annotated[str, Since(17)] = ""
    pool_slots: Annotated[int, Since(17)] = 0
    files: Annotated[tuple[str, ...], Since(17)] = quantity("names", key="files", default=())
    batch: Annotated[BatchCommand | None, Since(18)] = None
    max_active: Annotated[int, Since(18)] = 0


@quick_frozen
class WorkflowSpec:
    """Describes a workflow. Exactly one of `steps` and `bpmn` is set."""

    description: str = ""
    schedule: WorkflowSchedule | None = None
    start_on: tuple[WorkflowStart, ...] = ()
    max_active_runs: int = 0
    input_schema_json: str = quantity("json", key="inputSchema", default="")
    vars_json: str = quantity("json", key="vars", default="")
    output_json: str = quantity("json", key="output", default="")
    timeout_ms: int = quantity("duration", key="timeout")
    due_ms: int = quantity("duration", key="due")
    freshness: Mapping[str, str] = dataclasses.field(default_factory=dict)
    on_error: WorkflowOnError | None = None
    retention_ms: int = quantity("age", key="retention")
    providers: tuple[WorkflowProvider, ...] = ()
    prompts: tuple[WorkflowPrompt, ...] = ()
    mail: WorkflowMail | None = None
    lineage: WorkflowLineage | None = None
    mask: tuple[str, ...] = quantity("names", key="mask", default=())
    bucket: str = ""
    bpmn: WorkflowBpmn | None = None
    steps: tuple[WorkflowStep, ...] = ()
    on_exit: Annotated[tuple[WorkflowStep, ...], Since(17)] = ()
    on_failure: Annotated[tuple[StepNotification, ...], Since(17)] = ()
    outcome: Annotated[WorkflowOutcome | None, Since(17)] = None
    redact: Annotated[tuple[str, ...], Since(17)] = quantity("names", key="redact", default=())
    start_paused: Annotated[bool, Since(18)] = False
    pause_after_failures: Annotated[int, Since(18)] = 0
    max_active_jobs: Annotated[int, Since(18)] = 0
    allowed_causes: Annotated[tuple[str, ...], Since(18)] = quantity("names", key="allowedCauses", default=())


@quick_frozen
class Workflow:
    """Is a workflow as the API returns it. `version` is its current version's uid; `generation` counts versions."""

    metadata: Metadata = Metadata()
    spec: WorkflowSpec = WorkflowSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    generation: int = 0
    version: int = 0
