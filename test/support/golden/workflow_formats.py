"""What entries carry as bytes or text, with the fields of log schema 17: workflow specs, graphs, runs and records.

The texts are stored formats: append, and never change one. The values need not make sense together.
"""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.workflows.triggers.records import Backfill, Consumed, Envelope, Outbox, Partition
from cloudless.core import spec as s
from cloudless.resources.workflow import model as m
from cloudless.workflow.engine.model import graph, run
from cloudless.workflow.engine.tokens import items
from cloudless.workflow.engine.values.large import Reference

_TRIGGERS: Final = (
    "noneFailed",
    "noneSkipped",
    "noneFailedOneSucceeded",
    "allSkipped",
    "oneDone",
    "allDoneOneSucceeded",
    "always",
)
_TIMETABLES: Final = ("DataInterval", "Partition", "Once")
_VALUE: Final = '{"language":"json","text":"true"}'

TEXTS: Final[tuple[tuple[type, str], ...]] = (
    *((graph.Node, f'{{"id":"a","kind":"work","trigger":"{each}"}}') for each in _TRIGGERS),
    (graph.Node, '{"id":"a","kind":"work","skip_on":["E"],"start_timeout_ms":5,"files":["b"]}'),
    (graph.Node, '{"id":"","kind":"scope","last_steps_decide":true}'),
    (graph.Node, '{"id":"a","kind":"work","pool":{"name":"db","slots":2},"sensor":{"every_ms":1,"timeout_ms":2}}'),
    (graph.Node, '{"id":"a","kind":"wait","opens_scope":true,"caught_error":"E","caught_escalation":"F"}'),
    (graph.Node, f'{{"id":"a","kind":"set","escalation":{_VALUE},"undone_by":"b","compensates":""}}'),
    (graph.Sensor, f'{{"until":{_VALUE}}}'),
    (graph.Each, f'{{"items":{_VALUE},"keep_going":true}}'),
    (graph.Definition, '{"nodes":[],"webhooks":[{"id":"a","method":"PUT","message":"m","ttl_ms":1,"variable":"v"}]}'),
    (graph.Webhook, '{"id":"a","ignores_unmatched":true,"verification":"1","condition":"2","key":"3"}'),
    (graph.Webhook, '{"id":"a","message_id":"1","result":"2","response":"3","user":"u","password":"p"}'),
    (graph.Webhook, '{"id":"a","api_key":"k","api_key_locator":"1","hmac_key":"k","hmac_header":"h","digest":"sha1"}'),
    (graph.Wait, '{"signal":true}'),
    (graph.Publish, f'{{"name":{_VALUE},"signal":true}}'),
    (graph.Value, '{"language":"dmn","text":"{}"}'),
    (graph.Schedule, '{"cron":"","every_ms":1,"start_ms":2,"end_ms":3,"input":"{}"}'),
    (graph.Definition, '{"nodes":[],"redact":["card"],"start_datasets":[["a","b"]],"input_defaults":"{}"}'),
    (
        run.Header,
        '{"origin":{"id":1,"uid":"u","namespace":"shop","workflow":"w","version":2,"generation":1,"utc_offset_ms":1,'
        '"interval_ms":[1,2]},"undelivered":[{"code":"E"}],"ending":{"phase":"Failed","failure":{"code":"E"}}}',
    ),
    (run.Token, '{"id":2,"node":"a","status":"pooled","pending":true}'),
    (run.Token, '{"id":2,"node":"a","remaining_ms":1,"survivors":[1],"failed_on":["desk"]}'),
    (graph.Work, '{"executor":"batch"}'),
    (run.Parent, '{"run":1,"token":2,"attempt":1,"escalations":[["E",true]]}'),
    (run.NotifyParent, '{"type":"NotifyParent","escalation":"E"}'),
    (run.PublishMessage, '{"type":"PublishMessage","name":"m","key":"","payload":"null","ttl_ms":0,"signal":true}'),
    (
        items.KeptItems,
        '{"digest":"ab","outputs":{"o:0":[1]},'
        '"tally":{"done":"eJxjBAAAAgAC","skipped":1,"output_bytes":4,"large":true,"bucket":true,"earlier":[2]}}',
    ),
    (Reference, '{"run":"u","items":3,"tokens":[2],"url":"s3://b/k","bucket":true,"index":0}'),
    (Backfill, '{"id":1,"cron":"","time_zone":"UTC","from_ms":1,"to_ms":2,"next_ms":1,"total":2,"every_ms":1}'),
    (graph.Definition, '{"nodes":[],"start_partitions":[{"a":"{}"}]}'),
    (graph.Schedule, '{"cron":"","times_ms":[1]}'),
    (Outbox, '{"dataset":"a","keys":[["k","t"]],"consumer":"w","key":1,"target":2}'),
    (Partition, '{"sources":{"a":["k"]},"complete":["a"],"time":"t"}'),
    (Consumed, '{"revisions":{"a":1},"started_ms":2}'),
    (
        Envelope,
        '{"name":"m","key":"","expires_ms":1,'
        '"broadcast":{"sent_ms":1,"sender":[2,3],"run":4,"token":5,"last_token":6}}',
    ),
    (graph.Schedule, '{"cron":"","timetable":"Trigger","window_ms":1,"intervals_ms":[[1,2]]}'),
    (graph.Node, '{"id":"a","kind":"work","pool":{"name":"","step_limit":1,"run_limit":2},"fails_fast":true}'),
    (graph.Definition, '{"nodes":[],"pause_after_failures":1,"allowed_causes":["task"]}'),
    (run.Origin, '{"id":1,"uid":"u","namespace":"shop","workflow":"w","version":2,"generation":1,"logical_ms":1}'),
    (
        Backfill,
        '{"id":1,"cron":"","time_zone":"UTC","from_ms":1,"to_ms":2,"next_ms":1,"total":2,"timetable":"Trigger",'
        '"window_ms":1,"first_ms":1,"last_ms":2}',
    ),
    (Envelope, '{"name":"m","key":"","expires_ms":1,"refused":["w"]}'),
)

_GPU: Final = s.Device(cdi="a.com/gpu", count=1, min_memory_bytes=2, shared=True)
_JOB: Final = s.WorkloadSpec(containers=(s.Container("a", "a", devices=(_GPU,)),), step=s.StepAttempt(downloads=True))
BATCH_COMMAND: Final = s.BatchCommand(("a", "{}"), {"A": "b"}, 1, 2, 3, 4, True, "shared/a:0:1:ab", {"3.11-x": "b"})
BATCH_WITH_VIEW: Final = s.BatchCommand(
    ("a", "{1}"), programs={"3.11-x": "c"}, directory="/a/b", home="/a", form="list", columns=("n",), scratch_bytes=5
)
# Line by line in test/golden/workflow-specs.hex.
SPECS: Final = (
    m.WorkflowSpec(
        steps=tuple(m.WorkflowStep(trigger=m.StepTrigger(each)) for each in _TRIGGERS),
        on_exit=(
            m.WorkflowStep(job=_JOB, skip_on=("E",), start_timeout_ms=5, files=("b",)),
            m.WorkflowStep(for_each=m.StepForEach(fail_fast=True), pool="db", pool_slots=2),
            m.WorkflowStep(sensor=m.StepSensor(every_ms=1, timeout_ms=2, until="true")),
        ),
        on_failure=(m.StepNotification(channel="ops"),),
        outcome=m.WorkflowOutcome.LAST_STEPS,
    ),
    m.WorkflowSpec(
        schedule=m.WorkflowSchedule(every_ms=1, start="2026-01-01", end="2027-01-01", input_json="{}"),
        start_on=(m.WorkflowStart(datasets=("a",)),),
        bpmn=m.WorkflowBpmn(decisions={"d": "<definitions/>"}),
        redact=("card",),
        outcome=m.WorkflowOutcome.ALL_STEPS,
    ),
    m.WorkflowSpec(start_on=(m.WorkflowStart(partitions_json='{"a":{}}'),)),
    m.WorkflowSpec(steps=(m.WorkflowStep(job=s.WorkloadSpec(step=s.StepAttempt(redact=("email",)))),)),
    m.WorkflowSpec(schedule=m.WorkflowSchedule(times=("2030-01-01",))),
    m.WorkflowSpec(
        steps=(m.WorkflowStep(job=s.WorkloadSpec(security_context=s.SecurityContext(allow_unsandboxed=True))),)
    ),
    m.WorkflowSpec(steps=(m.WorkflowStep(job=s.WorkloadSpec(batch=s.BatchWorker(step="a")), batch=BATCH_COMMAND),)),
    m.WorkflowSpec(steps=(m.WorkflowStep(job=s.WorkloadSpec(completion=s.Completion(1, 1, 0, 0, True, 1, 1))),)),
    m.WorkflowSpec(
        schedule=m.WorkflowSchedule(timetable=m.ScheduleTimetable.TRIGGER, window_ms=1, intervals=("a/b",)),
        steps=(m.WorkflowStep(max_active=1),),
        outcome=m.WorkflowOutcome.FIRST_FAILURE,
        start_paused=True,
        pause_after_failures=2,
        max_active_jobs=3,
        allowed_causes=("task",),
    ),
    *(m.WorkflowSpec(schedule=m.WorkflowSchedule(timetable=m.ScheduleTimetable(each))) for each in _TIMETABLES),
    m.WorkflowSpec(steps=(m.WorkflowStep(batch=BATCH_WITH_VIEW),)),
    m.WorkflowSpec(steps=(m.WorkflowStep(approval=m.ApprovalStep(answer_by_link=True)),)),
)
