# mypy: ignore-errors
from cloudless.api.v1 import control_pb2 as _control_pb2
from cloudless.api.v1 import run_pb2 as _run_pb2
from cloudless.api.v1 import spec_pb2 as _spec_pb2
from cloudless.api.v1 import workflow_source_pb2 as _workflow_source_pb2
from google.protobuf.internal import containers as _containers
from google.protobuf.internal import enum_type_wrapper as _enum_type_wrapper
from google.protobuf import descriptor as _descriptor
from google.protobuf import message as _message
from collections.abc import Iterable as _Iterable, Mapping as _Mapping
from typing import ClassVar as _ClassVar, Optional as _Optional, Union as _Union

DESCRIPTOR: _descriptor.FileDescriptor

class WorkflowOnError(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WORKFLOW_ON_ERROR_UNSPECIFIED: _ClassVar[WorkflowOnError]
    WORKFLOW_ON_ERROR_FAIL: _ClassVar[WorkflowOnError]
    WORKFLOW_ON_ERROR_INCIDENT: _ClassVar[WorkflowOnError]
    WORKFLOW_ON_ERROR_CONTINUE: _ClassVar[WorkflowOnError]

class StepOnLost(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STEP_ON_LOST_UNSPECIFIED: _ClassVar[StepOnLost]
    STEP_ON_LOST_RETRY: _ClassVar[StepOnLost]
    STEP_ON_LOST_INCIDENT: _ClassVar[StepOnLost]

class StepTrigger(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    STEP_TRIGGER_UNSPECIFIED: _ClassVar[StepTrigger]
    STEP_TRIGGER_ALL_SUCCEEDED: _ClassVar[StepTrigger]
    STEP_TRIGGER_ALL_DONE: _ClassVar[StepTrigger]
    STEP_TRIGGER_ALL_FAILED: _ClassVar[StepTrigger]
    STEP_TRIGGER_ONE_SUCCEEDED: _ClassVar[StepTrigger]
    STEP_TRIGGER_ONE_FAILED: _ClassVar[StepTrigger]
    STEP_TRIGGER_NONE_FAILED: _ClassVar[StepTrigger]
    STEP_TRIGGER_NONE_SKIPPED: _ClassVar[StepTrigger]
    STEP_TRIGGER_NONE_FAILED_ONE_SUCCEEDED: _ClassVar[StepTrigger]
    STEP_TRIGGER_ALL_SKIPPED: _ClassVar[StepTrigger]
    STEP_TRIGGER_ONE_DONE: _ClassVar[StepTrigger]
    STEP_TRIGGER_ALL_DONE_ONE_SUCCEEDED: _ClassVar[StepTrigger]
    STEP_TRIGGER_ALWAYS: _ClassVar[StepTrigger]

class WorkflowOutcome(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    WORKFLOW_OUTCOME_UNSPECIFIED: _ClassVar[WorkflowOutcome]
    WORKFLOW_OUTCOME_ALL_STEPS: _ClassVar[WorkflowOutcome]
    WORKFLOW_OUTCOME_LAST_STEPS: _ClassVar[WorkflowOutcome]
    WORKFLOW_OUTCOME_FIRST_FAILURE: _ClassVar[WorkflowOutcome]

class ScheduleTimetable(int, metaclass=_enum_type_wrapper.EnumTypeWrapper):
    __slots__ = ()
    SCHEDULE_TIMETABLE_UNSPECIFIED: _ClassVar[ScheduleTimetable]
    SCHEDULE_TIMETABLE_TRIGGER: _ClassVar[ScheduleTimetable]
    SCHEDULE_TIMETABLE_DATA_INTERVAL: _ClassVar[ScheduleTimetable]
    SCHEDULE_TIMETABLE_PARTITION: _ClassVar[ScheduleTimetable]
    SCHEDULE_TIMETABLE_ONCE: _ClassVar[ScheduleTimetable]
WORKFLOW_ON_ERROR_UNSPECIFIED: WorkflowOnError
WORKFLOW_ON_ERROR_FAIL: WorkflowOnError
WORKFLOW_ON_ERROR_INCIDENT: WorkflowOnError
WORKFLOW_ON_ERROR_CONTINUE: WorkflowOnError
STEP_ON_LOST_UNSPECIFIED: StepOnLost
STEP_ON_LOST_RETRY: StepOnLost
STEP_ON_LOST_INCIDENT: StepOnLost
STEP_TRIGGER_UNSPECIFIED: StepTrigger
STEP_TRIGGER_ALL_SUCCEEDED: StepTrigger
STEP_TRIGGER_ALL_DONE: StepTrigger
STEP_TRIGGER_ALL_FAILED: StepTrigger
STEP_TRIGGER_ONE_SUCCEEDED: StepTrigger
STEP_TRIGGER_ONE_FAILED: StepTrigger
STEP_TRIGGER_NONE_FAILED: StepTrigger
STEP_TRIGGER_NONE_SKIPPED: StepTrigger
STEP_TRIGGER_NONE_FAILED_ONE_SUCCEEDED: StepTrigger
STEP_TRIGGER_ALL_SKIPPED: StepTrigger
STEP_TRIGGER_ONE_DONE: StepTrigger
STEP_TRIGGER_ALL_DONE_ONE_SUCCEEDED: StepTrigger
STEP_TRIGGER_ALWAYS: StepTrigger
WORKFLOW_OUTCOME_UNSPECIFIED: WorkflowOutcome
WORKFLOW_OUTCOME_ALL_STEPS: WorkflowOutcome
WORKFLOW_OUTCOME_LAST_STEPS: WorkflowOutcome
WORKFLOW_OUTCOME_FIRST_FAILURE: WorkflowOutcome
SCHEDULE_TIMETABLE_UNSPECIFIED: ScheduleTimetable
SCHEDULE_TIMETABLE_TRIGGER: ScheduleTimetable
SCHEDULE_TIMETABLE_DATA_INTERVAL: ScheduleTimetable
SCHEDULE_TIMETABLE_PARTITION: ScheduleTimetable
SCHEDULE_TIMETABLE_ONCE: ScheduleTimetable

class WorkflowSchedule(_message.Message):
    __slots__ = ("cron", "time_zone", "concurrency", "missed", "suspend", "every_ms", "start", "end", "input_json", "times", "timetable", "window_ms", "intervals")
    CRON_FIELD_NUMBER: _ClassVar[int]
    TIME_ZONE_FIELD_NUMBER: _ClassVar[int]
    CONCURRENCY_FIELD_NUMBER: _ClassVar[int]
    MISSED_FIELD_NUMBER: _ClassVar[int]
    SUSPEND_FIELD_NUMBER: _ClassVar[int]
    EVERY_MS_FIELD_NUMBER: _ClassVar[int]
    START_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    INPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    TIMES_FIELD_NUMBER: _ClassVar[int]
    TIMETABLE_FIELD_NUMBER: _ClassVar[int]
    WINDOW_MS_FIELD_NUMBER: _ClassVar[int]
    INTERVALS_FIELD_NUMBER: _ClassVar[int]
    cron: str
    time_zone: str
    concurrency: _spec_pb2.ConcurrencyPolicy
    missed: _spec_pb2.MissedRuns
    suspend: bool
    every_ms: int
    start: str
    end: str
    input_json: str
    times: _containers.RepeatedScalarFieldContainer[str]
    timetable: ScheduleTimetable
    window_ms: int
    intervals: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, cron: _Optional[str] = ..., time_zone: _Optional[str] = ..., concurrency: _Optional[_Union[_spec_pb2.ConcurrencyPolicy, str]] = ..., missed: _Optional[_Union[_spec_pb2.MissedRuns, str]] = ..., suspend: _Optional[bool] = ..., every_ms: _Optional[int] = ..., start: _Optional[str] = ..., end: _Optional[str] = ..., input_json: _Optional[str] = ..., times: _Optional[_Iterable[str]] = ..., timetable: _Optional[_Union[ScheduleTimetable, str]] = ..., window_ms: _Optional[int] = ..., intervals: _Optional[_Iterable[str]] = ...) -> None: ...

class WorkflowStart(_message.Message):
    __slots__ = ("message", "datasets", "partitions_json")
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    DATASETS_FIELD_NUMBER: _ClassVar[int]
    PARTITIONS_JSON_FIELD_NUMBER: _ClassVar[int]
    message: str
    datasets: _containers.RepeatedScalarFieldContainer[str]
    partitions_json: str
    def __init__(self, message: _Optional[str] = ..., datasets: _Optional[_Iterable[str]] = ..., partitions_json: _Optional[str] = ...) -> None: ...

class WorkflowProvider(_message.Message):
    __slots__ = ("name", "url", "model", "api_key")
    NAME_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    MODEL_FIELD_NUMBER: _ClassVar[int]
    API_KEY_FIELD_NUMBER: _ClassVar[int]
    name: str
    url: str
    model: str
    api_key: _spec_pb2.SecretKeyReference
    def __init__(self, name: _Optional[str] = ..., url: _Optional[str] = ..., model: _Optional[str] = ..., api_key: _Optional[_Union[_spec_pb2.SecretKeyReference, _Mapping]] = ...) -> None: ...

class WorkflowPrompt(_message.Message):
    __slots__ = ("name", "version", "system", "text")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    TEXT_FIELD_NUMBER: _ClassVar[int]
    name: str
    version: int
    system: str
    text: str
    def __init__(self, name: _Optional[str] = ..., version: _Optional[int] = ..., system: _Optional[str] = ..., text: _Optional[str] = ...) -> None: ...

class WorkflowMail(_message.Message):
    __slots__ = ("url", "sender", "username", "password")
    URL_FIELD_NUMBER: _ClassVar[int]
    SENDER_FIELD_NUMBER: _ClassVar[int]
    USERNAME_FIELD_NUMBER: _ClassVar[int]
    PASSWORD_FIELD_NUMBER: _ClassVar[int]
    url: str
    sender: str
    username: str
    password: _spec_pb2.SecretKeyReference
    def __init__(self, url: _Optional[str] = ..., sender: _Optional[str] = ..., username: _Optional[str] = ..., password: _Optional[_Union[_spec_pb2.SecretKeyReference, _Mapping]] = ...) -> None: ...

class WorkflowLineage(_message.Message):
    __slots__ = ("url", "namespace", "api_key")
    URL_FIELD_NUMBER: _ClassVar[int]
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    API_KEY_FIELD_NUMBER: _ClassVar[int]
    url: str
    namespace: str
    api_key: _spec_pb2.SecretKeyReference
    def __init__(self, url: _Optional[str] = ..., namespace: _Optional[str] = ..., api_key: _Optional[_Union[_spec_pb2.SecretKeyReference, _Mapping]] = ...) -> None: ...

class WorkflowBpmn(_message.Message):
    __slots__ = ("xml", "process_id", "forms", "decisions")
    class FormsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    class DecisionsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    XML_FIELD_NUMBER: _ClassVar[int]
    PROCESS_ID_FIELD_NUMBER: _ClassVar[int]
    FORMS_FIELD_NUMBER: _ClassVar[int]
    DECISIONS_FIELD_NUMBER: _ClassVar[int]
    xml: str
    process_id: str
    forms: _containers.ScalarMap[str, str]
    decisions: _containers.ScalarMap[str, str]
    def __init__(self, xml: _Optional[str] = ..., process_id: _Optional[str] = ..., forms: _Optional[_Mapping[str, str]] = ..., decisions: _Optional[_Mapping[str, str]] = ...) -> None: ...

class WorkerStep(_message.Message):
    __slots__ = ("type", "headers")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    TYPE_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    type: str
    headers: _containers.ScalarMap[str, str]
    def __init__(self, type: _Optional[str] = ..., headers: _Optional[_Mapping[str, str]] = ...) -> None: ...

class SecretHeader(_message.Message):
    __slots__ = ("name", "prefix", "secret_key_ref")
    NAME_FIELD_NUMBER: _ClassVar[int]
    PREFIX_FIELD_NUMBER: _ClassVar[int]
    SECRET_KEY_REF_FIELD_NUMBER: _ClassVar[int]
    name: str
    prefix: str
    secret_key_ref: _spec_pb2.SecretKeyReference
    def __init__(self, name: _Optional[str] = ..., prefix: _Optional[str] = ..., secret_key_ref: _Optional[_Union[_spec_pb2.SecretKeyReference, _Mapping]] = ...) -> None: ...

class HttpStep(_message.Message):
    __slots__ = ("method", "url", "headers", "secret_headers", "body_json", "accept_status")
    class HeadersEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    METHOD_FIELD_NUMBER: _ClassVar[int]
    URL_FIELD_NUMBER: _ClassVar[int]
    HEADERS_FIELD_NUMBER: _ClassVar[int]
    SECRET_HEADERS_FIELD_NUMBER: _ClassVar[int]
    BODY_JSON_FIELD_NUMBER: _ClassVar[int]
    ACCEPT_STATUS_FIELD_NUMBER: _ClassVar[int]
    method: str
    url: str
    headers: _containers.ScalarMap[str, str]
    secret_headers: _containers.RepeatedCompositeFieldContainer[SecretHeader]
    body_json: str
    accept_status: _containers.RepeatedScalarFieldContainer[int]
    def __init__(self, method: _Optional[str] = ..., url: _Optional[str] = ..., headers: _Optional[_Mapping[str, str]] = ..., secret_headers: _Optional[_Iterable[_Union[SecretHeader, _Mapping]]] = ..., body_json: _Optional[str] = ..., accept_status: _Optional[_Iterable[int]] = ...) -> None: ...

class WaitStep(_message.Message):
    __slots__ = ("after", "until", "message", "key")
    AFTER_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    after: str
    until: str
    message: str
    key: str
    def __init__(self, after: _Optional[str] = ..., until: _Optional[str] = ..., message: _Optional[str] = ..., key: _Optional[str] = ...) -> None: ...

class PublishStep(_message.Message):
    __slots__ = ("message", "key", "payload_json", "ttl_ms")
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    PAYLOAD_JSON_FIELD_NUMBER: _ClassVar[int]
    TTL_MS_FIELD_NUMBER: _ClassVar[int]
    message: str
    key: str
    payload_json: str
    ttl_ms: int
    def __init__(self, message: _Optional[str] = ..., key: _Optional[str] = ..., payload_json: _Optional[str] = ..., ttl_ms: _Optional[int] = ...) -> None: ...

class StepNotification(_message.Message):
    __slots__ = ("webhook", "webhook_from", "mail", "message", "channel")
    WEBHOOK_FIELD_NUMBER: _ClassVar[int]
    WEBHOOK_FROM_FIELD_NUMBER: _ClassVar[int]
    MAIL_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    CHANNEL_FIELD_NUMBER: _ClassVar[int]
    webhook: str
    webhook_from: _spec_pb2.SecretKeyReference
    mail: _containers.RepeatedScalarFieldContainer[str]
    message: str
    channel: str
    def __init__(self, webhook: _Optional[str] = ..., webhook_from: _Optional[_Union[_spec_pb2.SecretKeyReference, _Mapping]] = ..., mail: _Optional[_Iterable[str]] = ..., message: _Optional[str] = ..., channel: _Optional[str] = ...) -> None: ...

class FormStep(_message.Message):
    __slots__ = ("title", "schema_json", "assignee", "candidates", "notify")
    TITLE_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_JSON_FIELD_NUMBER: _ClassVar[int]
    ASSIGNEE_FIELD_NUMBER: _ClassVar[int]
    CANDIDATES_FIELD_NUMBER: _ClassVar[int]
    NOTIFY_FIELD_NUMBER: _ClassVar[int]
    title: str
    schema_json: str
    assignee: str
    candidates: _containers.RepeatedScalarFieldContainer[str]
    notify: _containers.RepeatedCompositeFieldContainer[StepNotification]
    def __init__(self, title: _Optional[str] = ..., schema_json: _Optional[str] = ..., assignee: _Optional[str] = ..., candidates: _Optional[_Iterable[str]] = ..., notify: _Optional[_Iterable[_Union[StepNotification, _Mapping]]] = ...) -> None: ...

class ApprovalStep(_message.Message):
    __slots__ = ("title", "approvers", "notify", "answer_by_link")
    TITLE_FIELD_NUMBER: _ClassVar[int]
    APPROVERS_FIELD_NUMBER: _ClassVar[int]
    NOTIFY_FIELD_NUMBER: _ClassVar[int]
    ANSWER_BY_LINK_FIELD_NUMBER: _ClassVar[int]
    title: str
    approvers: _containers.RepeatedScalarFieldContainer[str]
    notify: _containers.RepeatedCompositeFieldContainer[StepNotification]
    answer_by_link: bool
    def __init__(self, title: _Optional[str] = ..., approvers: _Optional[_Iterable[str]] = ..., notify: _Optional[_Iterable[_Union[StepNotification, _Mapping]]] = ..., answer_by_link: _Optional[bool] = ...) -> None: ...

class PromptReference(_message.Message):
    __slots__ = ("name", "version")
    NAME_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    name: str
    version: int
    def __init__(self, name: _Optional[str] = ..., version: _Optional[int] = ...) -> None: ...

class AiStep(_message.Message):
    __slots__ = ("provider", "model", "system", "prompt", "prompt_ref", "schema_json", "temperature", "max_tokens")
    PROVIDER_FIELD_NUMBER: _ClassVar[int]
    MODEL_FIELD_NUMBER: _ClassVar[int]
    SYSTEM_FIELD_NUMBER: _ClassVar[int]
    PROMPT_FIELD_NUMBER: _ClassVar[int]
    PROMPT_REF_FIELD_NUMBER: _ClassVar[int]
    SCHEMA_JSON_FIELD_NUMBER: _ClassVar[int]
    TEMPERATURE_FIELD_NUMBER: _ClassVar[int]
    MAX_TOKENS_FIELD_NUMBER: _ClassVar[int]
    provider: str
    model: str
    system: str
    prompt: str
    prompt_ref: PromptReference
    schema_json: str
    temperature: str
    max_tokens: int
    def __init__(self, provider: _Optional[str] = ..., model: _Optional[str] = ..., system: _Optional[str] = ..., prompt: _Optional[str] = ..., prompt_ref: _Optional[_Union[PromptReference, _Mapping]] = ..., schema_json: _Optional[str] = ..., temperature: _Optional[str] = ..., max_tokens: _Optional[int] = ...) -> None: ...

class CallStep(_message.Message):
    __slots__ = ("workflow",)
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    workflow: str
    def __init__(self, workflow: _Optional[str] = ...) -> None: ...

class SwitchCase(_message.Message):
    __slots__ = ("when", "next")
    WHEN_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    when: str
    next: str
    def __init__(self, when: _Optional[str] = ..., next: _Optional[str] = ...) -> None: ...

class FailStep(_message.Message):
    __slots__ = ("code", "message")
    CODE_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    code: str
    message: str
    def __init__(self, code: _Optional[str] = ..., message: _Optional[str] = ...) -> None: ...

class EndStep(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class StepForEach(_message.Message):
    __slots__ = ("items_json", "parallelism", "fail_fast")
    ITEMS_JSON_FIELD_NUMBER: _ClassVar[int]
    PARALLELISM_FIELD_NUMBER: _ClassVar[int]
    FAIL_FAST_FIELD_NUMBER: _ClassVar[int]
    items_json: str
    parallelism: int
    fail_fast: bool
    def __init__(self, items_json: _Optional[str] = ..., parallelism: _Optional[int] = ..., fail_fast: _Optional[bool] = ...) -> None: ...

class StepLoop(_message.Message):
    __slots__ = ("condition", "until", "max_rounds")
    CONDITION_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    MAX_ROUNDS_FIELD_NUMBER: _ClassVar[int]
    condition: str
    until: str
    max_rounds: int
    def __init__(self, condition: _Optional[str] = ..., until: _Optional[str] = ..., max_rounds: _Optional[int] = ...) -> None: ...

class StepRetry(_message.Message):
    __slots__ = ("max_retries", "delay_ms", "factor", "max_delay_ms")
    MAX_RETRIES_FIELD_NUMBER: _ClassVar[int]
    DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    FACTOR_FIELD_NUMBER: _ClassVar[int]
    MAX_DELAY_MS_FIELD_NUMBER: _ClassVar[int]
    max_retries: int
    delay_ms: int
    factor: str
    max_delay_ms: int
    def __init__(self, max_retries: _Optional[int] = ..., delay_ms: _Optional[int] = ..., factor: _Optional[str] = ..., max_delay_ms: _Optional[int] = ...) -> None: ...

class StepCatch(_message.Message):
    __slots__ = ("codes", "next", "output_json")
    CODES_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    codes: _containers.RepeatedScalarFieldContainer[str]
    next: str
    output_json: str
    def __init__(self, codes: _Optional[_Iterable[str]] = ..., next: _Optional[str] = ..., output_json: _Optional[str] = ...) -> None: ...

class StepInterrupt(_message.Message):
    __slots__ = ("after", "until", "every", "message", "key", "next", "code", "keep_running")
    AFTER_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    EVERY_FIELD_NUMBER: _ClassVar[int]
    MESSAGE_FIELD_NUMBER: _ClassVar[int]
    KEY_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    CODE_FIELD_NUMBER: _ClassVar[int]
    KEEP_RUNNING_FIELD_NUMBER: _ClassVar[int]
    after: str
    until: str
    every: str
    message: str
    key: str
    next: str
    code: str
    keep_running: bool
    def __init__(self, after: _Optional[str] = ..., until: _Optional[str] = ..., every: _Optional[str] = ..., message: _Optional[str] = ..., key: _Optional[str] = ..., next: _Optional[str] = ..., code: _Optional[str] = ..., keep_running: _Optional[bool] = ...) -> None: ...

class StepSensor(_message.Message):
    __slots__ = ("every_ms", "timeout_ms", "until")
    EVERY_MS_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    UNTIL_FIELD_NUMBER: _ClassVar[int]
    every_ms: int
    timeout_ms: int
    until: str
    def __init__(self, every_ms: _Optional[int] = ..., timeout_ms: _Optional[int] = ..., until: _Optional[str] = ...) -> None: ...

class StepCheck(_message.Message):
    __slots__ = ("name", "cel", "warn")
    NAME_FIELD_NUMBER: _ClassVar[int]
    CEL_FIELD_NUMBER: _ClassVar[int]
    WARN_FIELD_NUMBER: _ClassVar[int]
    name: str
    cel: str
    warn: bool
    def __init__(self, name: _Optional[str] = ..., cel: _Optional[str] = ..., warn: _Optional[bool] = ...) -> None: ...

class WorkflowStep(_message.Message):
    __slots__ = ("name", "needs", "trigger", "when", "for_each", "loop", "sensor", "pool", "pool_slots", "vars_json", "job", "worker", "http", "wait", "publish", "form", "approval", "ai", "call", "set_json", "switch", "fail", "end", "steps", "input_json", "output_json", "output_schema_json", "checks", "retry", "timeout_ms", "catch", "interrupts", "on_error", "on_lost", "reads", "writes", "next", "skip_on", "start_timeout_ms", "files", "batch", "max_active")
    NAME_FIELD_NUMBER: _ClassVar[int]
    NEEDS_FIELD_NUMBER: _ClassVar[int]
    TRIGGER_FIELD_NUMBER: _ClassVar[int]
    WHEN_FIELD_NUMBER: _ClassVar[int]
    FOR_EACH_FIELD_NUMBER: _ClassVar[int]
    LOOP_FIELD_NUMBER: _ClassVar[int]
    SENSOR_FIELD_NUMBER: _ClassVar[int]
    POOL_FIELD_NUMBER: _ClassVar[int]
    POOL_SLOTS_FIELD_NUMBER: _ClassVar[int]
    VARS_JSON_FIELD_NUMBER: _ClassVar[int]
    JOB_FIELD_NUMBER: _ClassVar[int]
    WORKER_FIELD_NUMBER: _ClassVar[int]
    HTTP_FIELD_NUMBER: _ClassVar[int]
    WAIT_FIELD_NUMBER: _ClassVar[int]
    PUBLISH_FIELD_NUMBER: _ClassVar[int]
    FORM_FIELD_NUMBER: _ClassVar[int]
    APPROVAL_FIELD_NUMBER: _ClassVar[int]
    AI_FIELD_NUMBER: _ClassVar[int]
    CALL_FIELD_NUMBER: _ClassVar[int]
    SET_JSON_FIELD_NUMBER: _ClassVar[int]
    SWITCH_FIELD_NUMBER: _ClassVar[int]
    FAIL_FIELD_NUMBER: _ClassVar[int]
    END_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    INPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_SCHEMA_JSON_FIELD_NUMBER: _ClassVar[int]
    CHECKS_FIELD_NUMBER: _ClassVar[int]
    RETRY_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    CATCH_FIELD_NUMBER: _ClassVar[int]
    INTERRUPTS_FIELD_NUMBER: _ClassVar[int]
    ON_ERROR_FIELD_NUMBER: _ClassVar[int]
    ON_LOST_FIELD_NUMBER: _ClassVar[int]
    READS_FIELD_NUMBER: _ClassVar[int]
    WRITES_FIELD_NUMBER: _ClassVar[int]
    NEXT_FIELD_NUMBER: _ClassVar[int]
    SKIP_ON_FIELD_NUMBER: _ClassVar[int]
    START_TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    FILES_FIELD_NUMBER: _ClassVar[int]
    BATCH_FIELD_NUMBER: _ClassVar[int]
    MAX_ACTIVE_FIELD_NUMBER: _ClassVar[int]
    name: str
    needs: _containers.RepeatedScalarFieldContainer[str]
    trigger: StepTrigger
    when: str
    for_each: StepForEach
    loop: StepLoop
    sensor: StepSensor
    pool: str
    pool_slots: int
    vars_json: str
    job: _spec_pb2.WorkloadSpec
    worker: WorkerStep
    http: HttpStep
    wait: WaitStep
    publish: PublishStep
    form: FormStep
    approval: ApprovalStep
    ai: AiStep
    call: CallStep
    set_json: str
    switch: _containers.RepeatedCompositeFieldContainer[SwitchCase]
    fail: FailStep
    end: EndStep
    steps: _containers.RepeatedCompositeFieldContainer[WorkflowStep]
    input_json: str
    output_json: str
    output_schema_json: str
    checks: _containers.RepeatedCompositeFieldContainer[StepCheck]
    retry: StepRetry
    timeout_ms: int
    catch: _containers.RepeatedCompositeFieldContainer[StepCatch]
    interrupts: _containers.RepeatedCompositeFieldContainer[StepInterrupt]
    on_error: WorkflowOnError
    on_lost: StepOnLost
    reads: _containers.RepeatedScalarFieldContainer[str]
    writes: _containers.RepeatedScalarFieldContainer[str]
    next: _containers.RepeatedScalarFieldContainer[str]
    skip_on: _containers.RepeatedScalarFieldContainer[str]
    start_timeout_ms: int
    files: _containers.RepeatedScalarFieldContainer[str]
    batch: _spec_pb2.BatchCommand
    max_active: int
    def __init__(self, name: _Optional[str] = ..., needs: _Optional[_Iterable[str]] = ..., trigger: _Optional[_Union[StepTrigger, str]] = ..., when: _Optional[str] = ..., for_each: _Optional[_Union[StepForEach, _Mapping]] = ..., loop: _Optional[_Union[StepLoop, _Mapping]] = ..., sensor: _Optional[_Union[StepSensor, _Mapping]] = ..., pool: _Optional[str] = ..., pool_slots: _Optional[int] = ..., vars_json: _Optional[str] = ..., job: _Optional[_Union[_spec_pb2.WorkloadSpec, _Mapping]] = ..., worker: _Optional[_Union[WorkerStep, _Mapping]] = ..., http: _Optional[_Union[HttpStep, _Mapping]] = ..., wait: _Optional[_Union[WaitStep, _Mapping]] = ..., publish: _Optional[_Union[PublishStep, _Mapping]] = ..., form: _Optional[_Union[FormStep, _Mapping]] = ..., approval: _Optional[_Union[ApprovalStep, _Mapping]] = ..., ai: _Optional[_Union[AiStep, _Mapping]] = ..., call: _Optional[_Union[CallStep, _Mapping]] = ..., set_json: _Optional[str] = ..., switch: _Optional[_Iterable[_Union[SwitchCase, _Mapping]]] = ..., fail: _Optional[_Union[FailStep, _Mapping]] = ..., end: _Optional[_Union[EndStep, _Mapping]] = ..., steps: _Optional[_Iterable[_Union[WorkflowStep, _Mapping]]] = ..., input_json: _Optional[str] = ..., output_json: _Optional[str] = ..., output_schema_json: _Optional[str] = ..., checks: _Optional[_Iterable[_Union[StepCheck, _Mapping]]] = ..., retry: _Optional[_Union[StepRetry, _Mapping]] = ..., timeout_ms: _Optional[int] = ..., catch: _Optional[_Iterable[_Union[StepCatch, _Mapping]]] = ..., interrupts: _Optional[_Iterable[_Union[StepInterrupt, _Mapping]]] = ..., on_error: _Optional[_Union[WorkflowOnError, str]] = ..., on_lost: _Optional[_Union[StepOnLost, str]] = ..., reads: _Optional[_Iterable[str]] = ..., writes: _Optional[_Iterable[str]] = ..., next: _Optional[_Iterable[str]] = ..., skip_on: _Optional[_Iterable[str]] = ..., start_timeout_ms: _Optional[int] = ..., files: _Optional[_Iterable[str]] = ..., batch: _Optional[_Union[_spec_pb2.BatchCommand, _Mapping]] = ..., max_active: _Optional[int] = ...) -> None: ...

class WorkflowSpec(_message.Message):
    __slots__ = ("description", "schedule", "start_on", "max_active_runs", "input_schema_json", "vars_json", "output_json", "timeout_ms", "due_ms", "freshness", "on_error", "retention_ms", "providers", "prompts", "mail", "lineage", "mask", "redact", "bucket", "bpmn", "steps", "on_exit", "on_failure", "outcome", "start_paused", "pause_after_failures", "max_active_jobs", "allowed_causes")
    class FreshnessEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    DESCRIPTION_FIELD_NUMBER: _ClassVar[int]
    SCHEDULE_FIELD_NUMBER: _ClassVar[int]
    START_ON_FIELD_NUMBER: _ClassVar[int]
    MAX_ACTIVE_RUNS_FIELD_NUMBER: _ClassVar[int]
    INPUT_SCHEMA_JSON_FIELD_NUMBER: _ClassVar[int]
    VARS_JSON_FIELD_NUMBER: _ClassVar[int]
    OUTPUT_JSON_FIELD_NUMBER: _ClassVar[int]
    TIMEOUT_MS_FIELD_NUMBER: _ClassVar[int]
    DUE_MS_FIELD_NUMBER: _ClassVar[int]
    FRESHNESS_FIELD_NUMBER: _ClassVar[int]
    ON_ERROR_FIELD_NUMBER: _ClassVar[int]
    RETENTION_MS_FIELD_NUMBER: _ClassVar[int]
    PROVIDERS_FIELD_NUMBER: _ClassVar[int]
    PROMPTS_FIELD_NUMBER: _ClassVar[int]
    MAIL_FIELD_NUMBER: _ClassVar[int]
    LINEAGE_FIELD_NUMBER: _ClassVar[int]
    MASK_FIELD_NUMBER: _ClassVar[int]
    REDACT_FIELD_NUMBER: _ClassVar[int]
    BUCKET_FIELD_NUMBER: _ClassVar[int]
    BPMN_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    ON_EXIT_FIELD_NUMBER: _ClassVar[int]
    ON_FAILURE_FIELD_NUMBER: _ClassVar[int]
    OUTCOME_FIELD_NUMBER: _ClassVar[int]
    START_PAUSED_FIELD_NUMBER: _ClassVar[int]
    PAUSE_AFTER_FAILURES_FIELD_NUMBER: _ClassVar[int]
    MAX_ACTIVE_JOBS_FIELD_NUMBER: _ClassVar[int]
    ALLOWED_CAUSES_FIELD_NUMBER: _ClassVar[int]
    description: str
    schedule: WorkflowSchedule
    start_on: _containers.RepeatedCompositeFieldContainer[WorkflowStart]
    max_active_runs: int
    input_schema_json: str
    vars_json: str
    output_json: str
    timeout_ms: int
    due_ms: int
    freshness: _containers.ScalarMap[str, str]
    on_error: WorkflowOnError
    retention_ms: int
    providers: _containers.RepeatedCompositeFieldContainer[WorkflowProvider]
    prompts: _containers.RepeatedCompositeFieldContainer[WorkflowPrompt]
    mail: WorkflowMail
    lineage: WorkflowLineage
    mask: _containers.RepeatedScalarFieldContainer[str]
    redact: _containers.RepeatedScalarFieldContainer[str]
    bucket: str
    bpmn: WorkflowBpmn
    steps: _containers.RepeatedCompositeFieldContainer[WorkflowStep]
    on_exit: _containers.RepeatedCompositeFieldContainer[WorkflowStep]
    on_failure: _containers.RepeatedCompositeFieldContainer[StepNotification]
    outcome: WorkflowOutcome
    start_paused: bool
    pause_after_failures: int
    max_active_jobs: int
    allowed_causes: _containers.RepeatedScalarFieldContainer[str]
    def __init__(self, description: _Optional[str] = ..., schedule: _Optional[_Union[WorkflowSchedule, _Mapping]] = ..., start_on: _Optional[_Iterable[_Union[WorkflowStart, _Mapping]]] = ..., max_active_runs: _Optional[int] = ..., input_schema_json: _Optional[str] = ..., vars_json: _Optional[str] = ..., output_json: _Optional[str] = ..., timeout_ms: _Optional[int] = ..., due_ms: _Optional[int] = ..., freshness: _Optional[_Mapping[str, str]] = ..., on_error: _Optional[_Union[WorkflowOnError, str]] = ..., retention_ms: _Optional[int] = ..., providers: _Optional[_Iterable[_Union[WorkflowProvider, _Mapping]]] = ..., prompts: _Optional[_Iterable[_Union[WorkflowPrompt, _Mapping]]] = ..., mail: _Optional[_Union[WorkflowMail, _Mapping]] = ..., lineage: _Optional[_Union[WorkflowLineage, _Mapping]] = ..., mask: _Optional[_Iterable[str]] = ..., redact: _Optional[_Iterable[str]] = ..., bucket: _Optional[str] = ..., bpmn: _Optional[_Union[WorkflowBpmn, _Mapping]] = ..., steps: _Optional[_Iterable[_Union[WorkflowStep, _Mapping]]] = ..., on_exit: _Optional[_Iterable[_Union[WorkflowStep, _Mapping]]] = ..., on_failure: _Optional[_Iterable[_Union[StepNotification, _Mapping]]] = ..., outcome: _Optional[_Union[WorkflowOutcome, str]] = ..., start_paused: _Optional[bool] = ..., pause_after_failures: _Optional[int] = ..., max_active_jobs: _Optional[int] = ..., allowed_causes: _Optional[_Iterable[str]] = ...) -> None: ...

class Workflow(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms", "generation", "version", "paused", "source")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    PAUSED_FIELD_NUMBER: _ClassVar[int]
    SOURCE_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: WorkflowSpec
    revision: int
    created_at_ms: int
    updated_at_ms: int
    generation: int
    version: int
    paused: bool
    source: _workflow_source_pb2.WorkflowSource
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[WorkflowSpec, _Mapping]] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., generation: _Optional[int] = ..., version: _Optional[int] = ..., paused: _Optional[bool] = ..., source: _Optional[_Union[_workflow_source_pb2.WorkflowSource, _Mapping]] = ...) -> None: ...

class PutWorkflowRequest(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "dry_run", "resolve_images", "take_over")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    DRY_RUN_FIELD_NUMBER: _ClassVar[int]
    RESOLVE_IMAGES_FIELD_NUMBER: _ClassVar[int]
    TAKE_OVER_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: WorkflowSpec
    expected_revision: int
    dry_run: bool
    resolve_images: bool
    take_over: bool
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[_Union[WorkflowSpec, _Mapping]] = ..., expected_revision: _Optional[int] = ..., dry_run: _Optional[bool] = ..., resolve_images: _Optional[bool] = ..., take_over: _Optional[bool] = ...) -> None: ...

class PutWorkflowResponse(_message.Message):
    __slots__ = ("workflow", "changed", "warnings", "images")
    class ImagesEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    CHANGED_FIELD_NUMBER: _ClassVar[int]
    WARNINGS_FIELD_NUMBER: _ClassVar[int]
    IMAGES_FIELD_NUMBER: _ClassVar[int]
    workflow: Workflow
    changed: str
    warnings: _containers.RepeatedScalarFieldContainer[str]
    images: _containers.ScalarMap[str, str]
    def __init__(self, workflow: _Optional[_Union[Workflow, _Mapping]] = ..., changed: _Optional[str] = ..., warnings: _Optional[_Iterable[str]] = ..., images: _Optional[_Mapping[str, str]] = ...) -> None: ...

class GetWorkflowRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class GetWorkflowResponse(_message.Message):
    __slots__ = ("workflow",)
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    workflow: Workflow
    def __init__(self, workflow: _Optional[_Union[Workflow, _Mapping]] = ...) -> None: ...

class ListWorkflowsRequest(_message.Message):
    __slots__ = ("options",)
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ...) -> None: ...

class ListWorkflowsResponse(_message.Message):
    __slots__ = ("workflows", "next_page_token", "revision")
    WORKFLOWS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    workflows: _containers.RepeatedCompositeFieldContainer[Workflow]
    next_page_token: str
    revision: int
    def __init__(self, workflows: _Optional[_Iterable[_Union[Workflow, _Mapping]]] = ..., next_page_token: _Optional[str] = ..., revision: _Optional[int] = ...) -> None: ...

class WatchWorkflowsRequest(_message.Message):
    __slots__ = ("options", "from_revision")
    OPTIONS_FIELD_NUMBER: _ClassVar[int]
    FROM_REVISION_FIELD_NUMBER: _ClassVar[int]
    options: _control_pb2.ListOptions
    from_revision: int
    def __init__(self, options: _Optional[_Union[_control_pb2.ListOptions, _Mapping]] = ..., from_revision: _Optional[int] = ...) -> None: ...

class WatchWorkflowsResponse(_message.Message):
    __slots__ = ("workflow", "deleted_namespace", "deleted_name", "revision", "synced")
    WORKFLOW_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    DELETED_NAME_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    SYNCED_FIELD_NUMBER: _ClassVar[int]
    workflow: Workflow
    deleted_namespace: str
    deleted_name: str
    revision: int
    synced: bool
    def __init__(self, workflow: _Optional[_Union[Workflow, _Mapping]] = ..., deleted_namespace: _Optional[str] = ..., deleted_name: _Optional[str] = ..., revision: _Optional[int] = ..., synced: _Optional[bool] = ...) -> None: ...

class DeleteWorkflowRequest(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...

class DeleteWorkflowResponse(_message.Message):
    __slots__ = ()
    def __init__(self) -> None: ...

class WorkflowVersionView(_message.Message):
    __slots__ = ("namespace", "name", "generation", "version", "created_at_ms", "current", "live_runs", "spec", "graph", "author", "steps")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    CURRENT_FIELD_NUMBER: _ClassVar[int]
    LIVE_RUNS_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    GRAPH_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_FIELD_NUMBER: _ClassVar[int]
    STEPS_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    generation: int
    version: int
    created_at_ms: int
    current: bool
    live_runs: int
    spec: WorkflowSpec
    graph: bytes
    author: str
    steps: _containers.RepeatedCompositeFieldContainer[_run_pb2.WorkflowRunStep]
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., generation: _Optional[int] = ..., version: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., current: _Optional[bool] = ..., live_runs: _Optional[int] = ..., spec: _Optional[_Union[WorkflowSpec, _Mapping]] = ..., graph: _Optional[bytes] = ..., author: _Optional[str] = ..., steps: _Optional[_Iterable[_Union[_run_pb2.WorkflowRunStep, _Mapping]]] = ...) -> None: ...

class ListWorkflowVersionsRequest(_message.Message):
    __slots__ = ("namespace", "name", "page_size", "page_token")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    PAGE_SIZE_FIELD_NUMBER: _ClassVar[int]
    PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    page_size: int
    page_token: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., page_size: _Optional[int] = ..., page_token: _Optional[str] = ...) -> None: ...

class ListWorkflowVersionsResponse(_message.Message):
    __slots__ = ("versions", "next_page_token")
    VERSIONS_FIELD_NUMBER: _ClassVar[int]
    NEXT_PAGE_TOKEN_FIELD_NUMBER: _ClassVar[int]
    versions: _containers.RepeatedCompositeFieldContainer[WorkflowVersionView]
    next_page_token: str
    def __init__(self, versions: _Optional[_Iterable[_Union[WorkflowVersionView, _Mapping]]] = ..., next_page_token: _Optional[str] = ...) -> None: ...

class GetWorkflowVersionRequest(_message.Message):
    __slots__ = ("namespace", "name", "generation", "version")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    generation: int
    version: int
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ..., generation: _Optional[int] = ..., version: _Optional[int] = ...) -> None: ...

class GetWorkflowVersionResponse(_message.Message):
    __slots__ = ("version",)
    VERSION_FIELD_NUMBER: _ClassVar[int]
    version: WorkflowVersionView
    def __init__(self, version: _Optional[_Union[WorkflowVersionView, _Mapping]] = ...) -> None: ...

class StoredWorkflow(_message.Message):
    __slots__ = ("metadata", "spec", "revision", "created_at_ms", "updated_at_ms", "generation", "version")
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    REVISION_FIELD_NUMBER: _ClassVar[int]
    CREATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    UPDATED_AT_MS_FIELD_NUMBER: _ClassVar[int]
    GENERATION_FIELD_NUMBER: _ClassVar[int]
    VERSION_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: bytes
    revision: int
    created_at_ms: int
    updated_at_ms: int
    generation: int
    version: int
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[bytes] = ..., revision: _Optional[int] = ..., created_at_ms: _Optional[int] = ..., updated_at_ms: _Optional[int] = ..., generation: _Optional[int] = ..., version: _Optional[int] = ...) -> None: ...

class PutWorkflow(_message.Message):
    __slots__ = ("metadata", "spec", "expected_revision", "graph", "author_role", "first_records")
    class FirstRecordsEntry(_message.Message):
        __slots__ = ("key", "value")
        KEY_FIELD_NUMBER: _ClassVar[int]
        VALUE_FIELD_NUMBER: _ClassVar[int]
        key: str
        value: str
        def __init__(self, key: _Optional[str] = ..., value: _Optional[str] = ...) -> None: ...
    METADATA_FIELD_NUMBER: _ClassVar[int]
    SPEC_FIELD_NUMBER: _ClassVar[int]
    EXPECTED_REVISION_FIELD_NUMBER: _ClassVar[int]
    GRAPH_FIELD_NUMBER: _ClassVar[int]
    AUTHOR_ROLE_FIELD_NUMBER: _ClassVar[int]
    FIRST_RECORDS_FIELD_NUMBER: _ClassVar[int]
    metadata: _spec_pb2.Metadata
    spec: bytes
    expected_revision: int
    graph: bytes
    author_role: str
    first_records: _containers.ScalarMap[str, str]
    def __init__(self, metadata: _Optional[_Union[_spec_pb2.Metadata, _Mapping]] = ..., spec: _Optional[bytes] = ..., expected_revision: _Optional[int] = ..., graph: _Optional[bytes] = ..., author_role: _Optional[str] = ..., first_records: _Optional[_Mapping[str, str]] = ...) -> None: ...

class DeleteWorkflow(_message.Message):
    __slots__ = ("namespace", "name")
    NAMESPACE_FIELD_NUMBER: _ClassVar[int]
    NAME_FIELD_NUMBER: _ClassVar[int]
    namespace: str
    name: str
    def __init__(self, namespace: _Optional[str] = ..., name: _Optional[str] = ...) -> None: ...
