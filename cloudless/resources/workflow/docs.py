"""Describes the fields of workflows, for `cloudlessctl explain`."""

from __future__ import annotations

from typing import Final

from cloudless.core.fields import Declarations, Declared
from cloudless.resources.workflow import model

DOCS: Final[Declarations] = {
    model.WorkflowSchedule: {
        "cron": "Cron expression with five fields, or a name such as @daily.",
        "time_zone": Declared("IANA time zone of the expression; UTC by default.", if_empty="the time zone is UTC"),
        "concurrency": "If a scheduled run is still live: Allow another, Forbid it (default), or Replace the live one.",
        "missed": "For times that passed while no run could start: Skip, RunOnce or RunAll.",
        "suspend": "Whether the schedule starts no runs.",
        "every_ms": Declared(
            "Fixed period, such as 90m or 3d, instead of cron. It counts from start, or else from 1970.",
            if_empty="the cron expression applies",
        ),
        "start": "Earliest due date or time. With missed: RunAll, every due time since then gets a run.",
        "end": "Latest due date or time.",
        "input_json": "Input of scheduled runs and of backfills.",
        "times": "Up to 10,000 due times, instead of cron or every.",
        "timetable": "Follows Airflow's rules, and gives runs a logical date: Trigger, DataInterval, Partition, Once.",
        "window_ms": Declared(
            "With timetable: Trigger, the length of the data interval that ends at each due time.",
            if_empty="the data interval starts at the due time",
        ),
        "intervals": "With a timetable, the data interval of each of times, as START/END.",
    },
    model.WorkflowStart: {
        "message": "Name of a message. Each one starts a run, with its payload as input.",
        "datasets": "Starts a run when other workflows of the namespace have written all of these since the last one.",
        "partitions_json": "A mapper of partition keys, by dataset. Starts a run for each key that all of them have.",
    },
    model.WorkflowProvider: {
        "name": "Name by which ai steps refer to it.",
        "url": "Base URL, such as https://api.openai.com/v1.",
        "model": "Model for steps that name none.",
        "api_key": "Secret that holds the API key.",
    },
    model.WorkflowPrompt: {
        "name": "Name by which ai steps refer to it.",
        "version": "Version, from 1.",
        "system": "System message.",
        "text": "User message.",
    },
    model.WorkflowMail: {
        "url": "smtp://HOST:PORT for STARTTLS, smtps://HOST:PORT for TLS, or smtp+plain://HOST:PORT for neither.",
        "sender": "Address in the From header.",
        "username": "User name for the server.",
        "password": "Secret that holds the password.",
    },
    model.WorkflowLineage: {
        "url": "URL that events are posted to, such as http://marquez/api/v1/lineage.",
        "namespace": Declared(
            "OpenLineage namespace of the jobs; the workflow's namespace by default.",
            if_empty="the workflow's namespace applies",
        ),
        "api_key": "Secret that holds a bearer token.",
    },
    model.WorkflowBpmn: {
        "xml": "Text of the BPMN file.",
        "process_id": "Id of the process; needed if the file has several executable ones.",
        "forms": "Camunda forms that user tasks link to, as JSON text by form id.",
        "decisions": "DMN files that business rule tasks call, as XML text by decision id.",
    },
    model.WorkerStep: {
        "type": "Task type; a template.",
        "headers": "Fixed values for the worker.",
    },
    model.SecretHeader: {
        "name": "Name of the header.",
        "prefix": 'Text before the value, such as "Bearer ".',
        "secret_key_ref": "Secret that holds the value.",
    },
    model.HttpStep: {
        "method": Declared(
            "HTTP method; GET by default, or POST with a body.", if_empty="the method is GET, or POST with a body"
        ),
        "url": "URL; a template.",
        "headers": "Request headers; the values are templates.",
        "secret_headers": "Request headers with values from secrets.",
        "body_json": "Request body; a template. Text is sent as it is, and other values as JSON.",
        "accept_status": "Status codes that count as success, beside 200 to 299.",
    },
    model.WaitStep: {
        "after": "Duration, such as 10m or PT10M; a template.",
        "until": "RFC 3339 time; a template.",
        "message": "Name of a message, whose payload becomes the output; a template.",
        "key": "Correlation key of the message; a template.",
    },
    model.PublishStep: {
        "message": "Name of the message; a template.",
        "key": "Correlation key; a template.",
        "payload_json": "Payload; a template.",
        "ttl_ms": "Time for which the message is kept if no run waits for it.",
    },
    model.StepNotification: {
        "channel": "Name of a notification channel that an admin has opened to this namespace.",
        "webhook": "URL that the notification is posted to; a template.",
        "webhook_from": "Secret that holds such a URL.",
        "mail": "Mail addresses; templates.",
        "message": Declared("Text of the notification; a template.", if_empty="the default text is sent"),
    },
    model.FormStep: {
        "title": Declared("Title in the task list; a template.", if_empty="the step's name is the title"),
        "schema_json": "JSON Schema of the answer.",
        "assignee": "User that the task is assigned to, as user/NAME; a template.",
        "candidates": Declared(
            "Users and groups that may claim it, as user/NAME or group/NAME; any operator by default.",
            if_empty="any operator may answer",
        ),
        "notify": "Notifications to send when the task is created.",
    },
    model.ApprovalStep: {
        "title": Declared("Title in the task list; a template.", if_empty="the step's name is the title"),
        "approvers": Declared(
            "Users and groups that may decide, as user/NAME or group/NAME; any operator by default.",
            if_empty="any operator may answer",
        ),
        "notify": "Notifications to send when the task is created.",
        "answer_by_link": "Whether notifications carry a link with which anyone can decide once, without an account.",
    },
    model.PromptReference: {
        "name": "Name of the prompt.",
        "version": Declared("Its version; the highest by default.", if_empty="the highest version applies"),
    },
    model.AiStep: {
        "provider": "An entry of providers, mock, or a Service of the namespace that serves /v1 on port 80.",
        "model": Declared(
            "Model; the provider's by default. For mock: good, offSchema, slow or failOnce.",
            if_empty="the provider's model applies",
        ),
        "system": "System message; a template.",
        "prompt": "User message; a template.",
        "prompt_ref": "A versioned prompt, instead of system and prompt.",
        "schema_json": "JSON Schema of the answer. An answer that does not match is requested twice more.",
        "temperature": "Sampling temperature, 0 to 2.",
        "max_tokens": Declared("Largest number of tokens in the answer.", if_empty="the provider's limit applies"),
    },
    model.CallStep: {
        "workflow": "Name of the workflow; a template.",
    },
    model.SwitchCase: {
        "when": Declared(
            "CEL condition; without one, this is the default branch.", if_empty="this is the default branch"
        ),
        "next": "Step to continue with.",
    },
    model.FailStep: {
        "code": Declared("Error code for catch; Failed by default.", if_empty="the default code applies"),
        "message": "Error message; a template.",
    },
    model.EndStep: {},
    model.StepForEach: {
        "items_json": "A list, a count, or a template that gives one.",
        "fail_fast": "Whether no further item starts after one has failed. Running items finish.",
        "parallelism": Declared("Most items that run at a time; no limit by default.", if_empty="there is no limit"),
    },
    model.StepLoop: {
        "condition": "CEL condition that is tested before each round.",
        "until": "CEL condition that is tested after each round, and ends the loop.",
        "max_rounds": Declared("Most rounds.", if_empty="there is no limit"),
    },
    model.StepRetry: {
        "max_retries": "Most attempts after the first.",
        "delay_ms": "Delay before the first retry.",
        "factor": Declared("Factor by which the delay grows, 1 to 10; 2 by default.", if_empty="the factor is 2"),
        "max_delay_ms": Declared("Longest delay; 1h by default.", if_empty="the longest delay is 1h"),
    },
    model.StepCatch: {
        "codes": Declared("Error codes; all by default.", if_empty="all errors are caught"),
        "next": "Step to continue with. Without it, the step succeeds with output.",
        "output_json": "Output of the step; a template that sees error.",
    },
    model.StepInterrupt: {
        "after": "Duration from the start of the step; a template.",
        "until": "RFC 3339 time; a template.",
        "every": "Interval, such as 1h, or a cron expression; needs keepRunning.",
        "message": "Name of a message; a template.",
        "key": "Correlation key of the message; a template.",
        "next": "Step to continue with. Without it, the step fails with code.",
        "code": Declared("Error code for catch; Interrupted by default.", if_empty="the default code applies"),
        "keep_running": "Whether the step continues while next runs.",
    },
    model.StepSensor: {
        "every_ms": Declared("Time between two attempts; 1m by default.", if_empty="the period is 1m"),
        "timeout_ms": Declared(
            "Time after which the step fails with the code SensorTimeout; 7d by default.", if_empty="the timeout is 7d"
        ),
        "until": "CEL condition on output. The task is not ready if it is false, or if it raises the error NotReady.",
    },
    model.StepCheck: {
        "name": "Name in errors and events.",
        "cel": "CEL condition on output, and on previous, the step's last good output.",
        "warn": "Whether a failure is only a warning.",
    },
    model.WorkflowStep: {
        "name": "Name, unique in its list: letters, digits, _ and -.",
        "needs": "Steps that must end first. A list of steps uses needs or next, not both.",
        "trigger": "Rule over needs: allSucceeded by default. Use noneFailed after a step that may be skipped.",
        "when": Declared("CEL condition; the step is skipped if it is false.", if_empty="the step always runs"),
        "for_each": "Runs the step once for each item of a list.",
        "loop": "Repeats the step.",
        "sensor": "Repeats a job, worker or http step until it is ready.",
        "pool": "Pool of the namespace in which each attempt needs a slot; `workflow pool` sets its size.",
        "pool_slots": Declared("Slots that an attempt needs; 1 by default.", if_empty="an attempt needs one slot"),
        "max_active": Declared(
            "Most attempts of this step at a time, in all runs together. No limit by default.",
            if_empty="there is no limit",
        ),
        "vars_json": "Variables that only this step and its nested steps see; templates.",
        "job": "Runs a job. Its commands, arguments and variable values are templates.",
        "batch": "Runs a command for each item in warm containers of the job; `cloudlessctl map` writes it.",
        "worker": "Offers a task to external workers.",
        "http": "Sends an HTTP request.",
        "wait": "Waits for a time or a message.",
        "publish": "Publishes a message.",
        "form": "Asks a person for data.",
        "approval": "Asks a person for a decision.",
        "ai": "Asks a language model.",
        "call": "Runs another workflow.",
        "set_json": "Assigns variables, which are also its output; templates.",
        "switch": "Chooses the next step.",
        "fail": "Raises an error.",
        "end": "Ends this list of steps; write {}.",
        "steps": "Runs nested steps.",
        "input_json": "Input of a job, worker, call, form or approval step; a template.",
        "output_json": "Output of nested steps; a template.",
        "output_schema_json": "JSON Schema of the output.",
        "checks": "Conditions on the output, which fail the step or warn.",
        "retry": "Retries of a failed attempt; none by default.",
        "timeout_ms": Declared(
            "Time for which an attempt may run, before it fails with the code Timeout.",
            if_empty="the step has the default timeout of its type, or none",
        ),
        "start_timeout_ms": Declared(
            "Longest wait for a node or worker; timeout by default, and for a job at least 1h.",
            if_empty="the limit follows from timeout",
        ),
        "files": "Earlier steps whose files a job finds in $CLOUDLESS_INPUT_FILES/STEP, or STEP/INDEX after forEach.",
        "skip_on": "Error codes that skip the step or item, instead of failing it.",
        "catch": "Handlers for errors.",
        "interrupts": "Times and messages that interrupt the step.",
        "on_error": "For an error that is not caught: Fail, Incident or Continue; the workflow's by default.",
        "on_lost": "If the node or worker of an attempt is lost: Retry (default) or Incident.",
        "reads": "Datasets that the step reads, as URIs.",
        "writes": "Datasets that the step writes, as URIs.",
        "next": "Steps to continue with. The list of steps then begins with its first step.",
    },
    model.WorkflowSpec: {
        "description": "What the workflow does.",
        "schedule": "Starts runs at fixed times.",
        "start_on": "Messages and changes of datasets that start runs.",
        "max_active_runs": Declared(
            "Most runs at a time; further ones are queued. No limit by default.", if_empty="there is no limit"
        ),
        "input_schema_json": "JSON Schema of a run's input. The default of a top-level property fills it in.",
        "vars_json": "Initial variables; templates that see input.",
        "output_json": "Output of a run; a template. By default, the outputs of the last steps.",
        "timeout_ms": Declared("Time after which a run fails.", if_empty="there is no timeout"),
        "due_ms": Declared(
            "Time after its creation by which a run should have finished; a later one raises an alert.",
            if_empty="no run is overdue",
        ),
        "freshness": "Age at which a dataset of reads or writes raises an alert, by dataset.",
        "on_error": "For an error that is not caught: Fail or Incident. The default is Fail, and Incident for BPMN.",
        "retention_ms": Declared(
            "Time for which finished runs are kept; 30d by default.", if_empty="finished runs are kept for 30d"
        ),
        "providers": "Servers for ai steps.",
        "prompts": "Versioned prompts for ai steps.",
        "mail": "Mail server for notifications.",
        "lineage": "Receiver of OpenLineage events.",
        "mask": "Names of fields that hold personal data. Their values are masked in history and events.",
        "redact": "Kinds of personal data to mask in any value, error and step log: email, card, phone, ssn.",
        "bucket": "Bucket of the namespace for the logs and files of job steps.",
        "bpmn": "A BPMN process, instead of steps.",
        "steps": "The steps.",
        "on_exit": "Steps that run after any end, also a timeout or cancellation. They see run.phase and run.error.",
        "on_failure": "Notifications to send when a run fails, such as [{channel: ops}].",
        "outcome": (
            "Steps whose failure fails the run: AllSteps (default), or LastSteps, which no other step needs. "
            "FirstFailure also cancels the other steps at once."
        ),
        "start_paused": "Whether the workflow is created paused. It has no effect on one that exists.",
        "pause_after_failures": Declared(
            "Pauses the workflow when this many runs in a row have failed.",
            if_empty="failures never pause the workflow",
        ),
        "max_active_jobs": Declared(
            "Most attempts of job steps at a time in one run. No limit by default.", if_empty="there is no limit"
        ),
        "allowed_causes": Declared(
            "Causes that may start a run, such as schedule, manual, task or backfill; all by default.",
            if_empty="all causes are allowed",
        ),
    },
}
