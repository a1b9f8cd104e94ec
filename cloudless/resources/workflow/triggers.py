"""Compiles what starts a workflow's runs, and checks that those runs get a valid input."""

from __future__ import annotations

from typing import Final

from msgspec import ValidationError
from msgspec.structs import replace

from cloudless.core import spec as workloads
from cloudless.core.rules import defaults
from cloudless.core.rules import job as job_rules
from cloudless.errors import InvalidArgument
from cloudless.resources.workflow.checker import Checker, TooLarge
from cloudless.resources.workflow.model import ScheduleTimetable, WorkflowSchedule, WorkflowSpec
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import Definition, Schedule, StartEvent, Wait
from cloudless.workflow.engine.payloads import inputs
from cloudless.workflow.engine.schedules import partition_mappers, timetable
from cloudless.workflow.engine.values import json_values, schemas, templates

_DATASETS_MAX: Final = 100
_TIMES_MAX: Final = 10_000
_INPUT_BYTES_MAX: Final = 16 * 2**10  # as for a backfill, which uses it too
_FAILURES_MAX: Final = 10_000
_CAUSES: Final = ("manual", "task", "schedule", "backfill", "dataset", "message", "timer", "call")
_EVERY_MS: Final = range(60_000, 3660 * 86_400_000 + 1, 1000)


def with_triggers(c: Checker, spec: WorkflowSpec, definition: Definition) -> Definition:
    """Returns the definition with its schedule, start messages and datasets, and checks their runs' input."""
    schema = definition.nodes[0].schema
    fields = inputs.defaults_of(json_values.decode(schema)) if schema else {}
    definition = replace(
        definition,
        start_events=(*definition.start_events, *_messages(c, spec)),
        start_datasets=_datasets(c, spec, definition),
        start_partitions=_partitions(c, spec),
        schedule=_schedule(c, spec.schedule) if spec.schedule else None,
        # A `default` that its own schema refuses, such as null for a string, stays the annotation that it always was.
        input_defaults=_valid_defaults(schema, fields),
        pause_after_failures=c.within("spec.pauseAfterFailures", spec.pause_after_failures, 0, _FAILURES_MAX),
        allowed_causes=tuple(dict.fromkeys(spec.allowed_causes)),
    )
    if unknown := [cause for cause in spec.allowed_causes if cause not in _CAUSES]:
        c.report("spec.allowedCauses", f"{unknown[0][:40]!r} is not a cause", f"use {', '.join(_CAUSES)}")
    elif spec.schedule and spec.allowed_causes and "schedule" not in spec.allowed_causes:
        c.report("spec.allowedCauses", "the schedule could start no run", "add schedule, or remove spec.schedule")
    schedule = definition.schedule
    if schedule is not None and schedule.input:
        if why := _refusal(definition, schedule.input):
            c.report("spec.schedule.input", f"it does not match inputSchema: {why}", "correct one of the two")
    elif schedule is not None and not schedule.suspend and _needs_input(definition):
        remedy = "set schedule.input, or give its required fields a default"
        c.report("spec.inputSchema", "it requires an input, and scheduled runs have none", remedy)
    if definition.start_datasets and _needs_input(definition):
        remedy = "give its required fields a default"
        c.report("spec.inputSchema", "it requires an input, and runs that a dataset starts have none", remedy)
    return definition


def _valid_defaults(schema: str, fields: dict[str, object]) -> str:
    """Returns, as JSON, the defaults that the input schema accepts, or "" if there are none. Raises TooLarge."""
    if not fields:
        return ""
    whole = json_values.decode(schema)
    properties = json_values.encode({key: whole[key] for key in ("properties", "$defs", "definitions") if key in whole})
    valid, costs = {}, list[int]()
    for name, value in fields.items():
        if schemas.violation(properties, json_values.encode({name: value}), costs.append) is None:
            valid[name] = value
        if sum(costs) + len(costs) ** 2 > limits.COST_MAX:  # each check passes over all properties
            raise TooLarge("spec.inputSchema", "checking its defaults needs too much work")
    return json_values.encode(valid) if valid else ""


def _refusal(definition: Definition, given: str) -> str | None:
    """Returns why the input, with its defaults, does not match the input schema; a false value if it does."""
    schema = definition.nodes[0].schema
    try:
        return schema and schemas.violation(schema, inputs.with_defaults(given, defaults=definition.input_defaults))
    except InvalidArgument as error:
        return error.message


def _needs_input(definition: Definition) -> bool:
    """Returns whether the workflow refuses both null and {} as its input."""
    return all(_refusal(definition, text) for text in (json_values.NULL, "{}"))


def _messages(c: Checker, spec: WorkflowSpec) -> list[StartEvent]:
    """Compiles the `startOn` entries that name a message to start events."""
    names = [
        c.literal(f"spec.startOn[{at}].message", start.message, "the name")
        for at, start in enumerate(spec.start_on)
        if c.one_of(
            f"spec.startOn[{at}]", message=start.message, datasets=start.datasets, partitions=start.partitions_json
        )
        == "message"
    ]
    return [StartEvent(Wait(message=c.assembled(name))) for name in dict.fromkeys(names)]


def _datasets(c: Checker, spec: WorkflowSpec, definition: Definition) -> tuple[tuple[str, ...], ...]:
    """Returns the datasets of each `startOn` entry that names some, and warns if the workflow writes one."""
    groups = tuple(
        tuple(sorted({c.literal(f"spec.startOn[{at}].datasets", name, "the dataset") for name in start.datasets}))
        for at, start in enumerate(spec.start_on)
        if start.datasets
    )
    names = {name for group in groups for name in group}
    if len(names) > _DATASETS_MAX:
        c.report("spec.startOn", f"{len(names)} datasets are too many", f"name at most {_DATASETS_MAX}")
    for name in sorted(names.intersection(name for node in definition.nodes for name in node.writes)):
        c.warnings.append(f"the workflow starts on {name} and writes it; only writes of other workflows start it")
    return groups


def _partitions(c: Checker, spec: WorkflowSpec) -> tuple[dict[str, str], ...]:
    """Checks the `startOn` entries with partitions, and returns each one's mappers as JSON, by dataset."""
    groups, mappers = [], dict[str, str]()
    for at, start in enumerate(spec.start_on):
        if not start.partitions_json:
            continue
        path = f"spec.startOn[{at}].partitions"
        if not (stated := c.decoded(path, start.partitions_json)) or not isinstance(stated, dict):
            c.report(path, "it is not a map from datasets to mappers", "write {DATASET: {}} to keep the keys")
            continue
        groups.append(
            {c.literal(path, name, "the dataset"): json_values.encode(mapper) for name, mapper in stated.items()}
        )
        for name, text in groups[-1].items():
            try:
                partition_mappers.parse(text)
            except ValidationError as error:
                c.report(path, f"the mapper of {name} is not valid: {str(error)[:300]}", "see docs/pipelines.md")
            if mappers.setdefault(name, text) != text:
                c.report(path, f"{name} has another mapper in an earlier entry", "use the same one")
    if len(mappers) > _DATASETS_MAX or any(json_values.size(mapper) > _INPUT_BYTES_MAX for mapper in mappers.values()):
        c.report("spec.startOn", "the mappers are too large", f"use at most {_DATASETS_MAX}, of 16 KiB each")
    return tuple(groups)


def _schedule(c: Checker, schedule: WorkflowSchedule) -> Schedule:
    """Validates a workflow's schedule, and compiles it to the engine's with defaults filled in."""
    path, default = "spec.schedule", defaults.SCHEDULE
    filled = workloads.Schedule(
        schedule.cron,
        schedule.time_zone or default.time_zone,
        schedule.concurrency or default.concurrency,
        schedule.missed or default.missed,
    )
    violations = list(job_rules.schedule_violations(filled, path))
    if schedule.timetable is ScheduleTimetable.ONCE:
        violations = [found for found in violations if found.path != f"{path}.cron"]
        if schedule.cron or schedule.every_ms or schedule.times:
            c.report(f"{path}.timetable", "Once has no cron, every or times", "give its time as start")
    elif schedule.every_ms or schedule.times:
        violations = [found for found in violations if found.path != f"{path}.cron"]
        c.one_of(path, cron=schedule.cron, every=schedule.every_ms, times=schedule.times)
        if schedule.every_ms and schedule.every_ms not in _EVERY_MS:
            c.report(f"{path}.every", "the period is out of range", "use whole seconds, from 1m to 3660d")
    c.violations += violations
    zone = "UTC" if violations else filled.time_zone
    start_ms, end_ms = _bound(c, "start", schedule.start, zone), _bound(c, "end", schedule.end, zone)
    if 0 < end_ms < start_ms:
        c.report(f"{path}.end", "the schedule ends before it starts", "correct start or end")
    if schedule.window_ms and (schedule.timetable is not ScheduleTimetable.TRIGGER or schedule.times):
        c.report(f"{path}.window", "it requires timetable: Trigger, with cron or every", "remove it")
    if schedule.intervals and not schedule.times:
        c.report(f"{path}.intervals", "it requires times", "remove it")
    times_ms = _times(c, schedule.times, zone)
    return Schedule(
        filled.cron,
        filled.time_zone,
        str(filled.concurrency),
        str(filled.missed),
        schedule.suspend,
        every_ms=schedule.every_ms,
        start_ms=start_ms,
        end_ms=end_ms,
        input=_input(c, f"{path}.input", schedule.input_json),
        times_ms=times_ms,
        timetable=str(schedule.timetable or ""),
        window_ms=c.within(f"{path}.window", schedule.window_ms, 0, _EVERY_MS[-1]),
        intervals_ms=_intervals(c, schedule, zone) if schedule.intervals and times_ms else (),
    )


def _intervals(c: Checker, schedule: WorkflowSchedule, time_zone: str) -> tuple[tuple[int, int], ...]:
    """Parses the schedule's data intervals to (start, end) in milliseconds, in the order of the compiled times."""
    path, found = "spec.schedule.intervals", {}
    if schedule.timetable is None or len(schedule.intervals) != len(schedule.times):
        c.report(path, "it requires a timetable, and one entry for each of times", "correct or remove it")
        return ()
    for time, text in zip(schedule.times, schedule.intervals, strict=True):
        try:
            due_ms, start_ms, end_ms = (
                timetable.instant(instant, time_zone) for instant in (time, *text.partition("/")[::2])
            )
        except InvalidArgument as error:
            c.report(path, error.message, "write START/END, such as 2026-01-30/2026-01-31")
            return ()
        if end_ms < start_ms:
            c.report(path, f"{text[:80]!r} ends before it starts", "write START/END")
        found[due_ms // 1000] = start_ms, end_ms
    return tuple(found[due] for due in sorted(found))


def _times(c: Checker, times: tuple[str, ...], time_zone: str) -> tuple[int, ...]:
    """Parses due times to milliseconds, rounded down to seconds, sorted and without duplicates."""
    if len(times) > _TIMES_MAX:
        raise TooLarge("spec.schedule.times", f"it has more than {_TIMES_MAX:,} entries")
    try:
        return tuple(sorted({timetable.instant(time, time_zone) // 1000 * 1000 for time in times}))
    except InvalidArgument as error:
        c.report("spec.schedule.times", error.message, error.remedy)
        return ()


def _bound(c: Checker, key: str, text: str, time_zone: str) -> int:
    """Parses the schedule's `start` or `end` to milliseconds; 0 if it is unset or invalid."""
    try:
        return timetable.instant(text, time_zone, last=key == "end") if text else 0
    except InvalidArgument as error:
        c.report(f"spec.schedule.{key}", error.message, error.remedy)
        return 0


def _input(c: Checker, path: str, written: str) -> str:
    """Checks the input of scheduled runs and returns it as JSON text, or "" if it is unset."""
    if (value := c.decoded(path, written)) is None:
        return ""
    text = json_values.encode(value)
    if json_values.size(text) > _INPUT_BYTES_MAX:
        c.report(path, "the input is too large", "use at most 16 KiB")
    if templates.has_expression(text):
        c.report(path, "the input cannot contain an expression", "compute the value in spec.vars")
    return text
