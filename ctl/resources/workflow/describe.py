"""Describes a workflow: what starts it, its graph and its last runs."""

import json
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.core.syntax.quantity import format_duration
from cloudless.ctl.app import App
from cloudless.ctl.output import table
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.describe import block, metadata_lines, pair
from cloudless.ctl.resources.resource import TableContext

if TYPE_CHECKING:
    from cloudless.api.v1 import workflow_pb2

_RUNS_SHOWN: Final = 5


def _start(entry: workflow_pb2.WorkflowStart) -> str:
    """Describes an event that starts the workflow: partitions, a message or writes of datasets."""
    if entry.partitions_json:
        return f"partitions of {' and '.join(json.loads(entry.partitions_json))}"
    return f"message {entry.message}" if entry.message else f"writes of {' and '.join(entry.datasets)}"


def timing(schedule: workflow_pb2.WorkflowSchedule) -> str:
    """Returns when the schedule is due as text: once, listed times, an interval or its cron line."""
    from cloudless.api.v1 import workflow_pb2

    if schedule.timetable == workflow_pb2.SCHEDULE_TIMETABLE_ONCE:
        return "once"
    if schedule.times:
        return f"listed times until {max(schedule.times)[:10]}"
    return f"every {format_duration(schedule.every_ms)}" if schedule.every_ms else str(schedule.cron)


def describe(app: App, workflow: workflow_pb2.Workflow) -> Iterator[str]:
    from cloudless.api.v1 import run_pb2, trigger_pb2
    from cloudless.ctl.resources.run import calls, drawing, status
    from cloudless.ctl.resources.run.resource import RUN

    metadata, spec = workflow.metadata, workflow.spec
    yield from metadata_lines(workflow)
    yield pair("Generation", f"{workflow.generation}, updated {instant(workflow.updated_at_ms)}")
    wanted = trigger_pb2.GetTriggersRequest(namespace=metadata.namespace, workflow=metadata.name)
    triggers = rpc.GetTriggers(app.client, wanted).triggers
    optional = {
        "Description": spec.description,
        "Process": spec.bpmn.process_id,
        "Schedule": timing(spec.schedule) and f"{timing(spec.schedule)} ({spec.schedule.time_zone or 'UTC'})",
        "From": spec.schedule.start,
        "Until": spec.schedule.end,
        "Paused": f"by {triggers.paused_by}" if triggers.paused else triggers.suspended and "by schedule.suspend",
        "Next run": triggers.next_due_ms and instant(triggers.next_due_ms),
        "Skipped": triggers.skipped and f"{triggers.skipped} due times; the last: {triggers.skip_reason}",
        "Active runs": spec.max_active_runs
        and f"{triggers.active_runs} of at most {spec.max_active_runs}; {triggers.queued_runs} queued",
        "Starts on": ", ".join(map(_start, spec.start_on)),
        "Input schema": status.cut(spec.input_schema_json, 400),
        "Timeout": spec.timeout_ms and format_duration(spec.timeout_ms),
        "Bucket": spec.bucket,
        "Stale": (stale := ", ".join(workflow.source.stale_settings))
        and f"{stale} changed after the import; run `cloudlessctl workflow reimport {metadata.name}`",
    }
    yield from (pair(label, value) for label, value in optional.items() if value)
    for image in workflow.source.images:
        copies = (
            f"is only on {image.nodes[0]}" if len(image.nodes) == 1 else f"is on {', '.join(image.nodes) or 'no node'}"
        )
        yield pair("Image", f"{image.reference} {copies}")
    graph = calls.graph_of(app, metadata.namespace, metadata.name, workflow.version)
    yield from block("Steps", drawing.of_workflow(graph))
    request = run_pb2.ListWorkflowRunsRequest(namespace=metadata.namespace, workflow=metadata.name)
    runs, _ = calls.newest(app, request, _RUNS_SHOWN)
    header, rows = RUN.table(runs, TableContext(app.clock.now_ms()), wide=False, with_namespace=False)
    yield from block("Last runs", table.layout(header, rows) if runs else ())
