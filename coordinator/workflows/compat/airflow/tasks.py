"""Serves the routes of task instances, with their logs and XComs."""

import json
from contextlib import aclosing
from typing import Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import airflow_pb2, step_job_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.airflow import dag_runs, parameters, stored_xcoms, views
from cloudless.coordinator.workflows.compat.airflow.dags import call
from cloudless.coordinator.workflows.compat.airflow.instances import UNMAPPED
from cloudless.coordinator.workflows.compat.airflow.parameters import (
    ALL,
    Listing,
    Query,
    equal,
    integer,
    one_of,
    patterns,
    ranges,
)
from cloudless.coordinator.workflows.compat.airflow.refusals import Refusal, invalid, unsupported
from cloudless.core import allowance
from cloudless.workflow.engine.values import json_values

XCOM_KEY: Final = "return_value"
NDJSON: Final = "application/x-ndjson"
LOG_LINES_MAX: Final = 50_000  # the last ones
LOG_BYTES_MAX: Final = 8 * 2**20
ROWS_MAX: Final = 50_000  # that one list looks at
_ROW_UNITS: Final = 3  # of the allowance

_STATES: Final = (
    *("removed", "scheduled", "queued", "running", "success", "restarting", "failed", "up_for_retry"),
    *("up_for_reschedule", "upstream_failed", "skipped", "deferred", "awaiting_input"),
)
_OF_RUN: Final = ("run_after", "logical_date", "dag_id", "run_id", "dag_version")
_DATES: Final = ("run_after", "logical_date", "start_date", "end_date")
INSTANCES: Final = Listing(
    equal("state", one_of(*_STATES, none=True))
    | equal("task_id")
    | equal("operator")
    | equal("try_number", integer)
    | equal("map_index", integer)
    | equal("dag_version", integer, name="version_number")
    | ranges(*_DATES)
    | ranges("duration", parse=parameters.seconds)
    | patterns("task_display_name", "dag_id", "run_id"),
    ("map_index", "id", "state", "duration", "try_number", "operator", *_DATES),
)
XCOMS: Final = Listing(
    equal("key", name="xcom_key"), ("key", "dag_id", "run_id", "task_id", "map_index", "timestamp", "run_after")
)


async def instances_of(exchange: Exchange, found: Any, **fields: Any) -> list[Any]:
    """Fetches the task instances of the DAG run, with the fields as further request filters."""
    request = airflow_pb2.ListTaskInstancesRequest(run=found.run.id, **fields)
    return list((await call(exchange, "AirflowService/ListTaskInstances", request)).instances)


async def list_instances(exchange: Exchange) -> Reply:
    """Answers with a filtered page of the task instances of one run or of all; refuses too many."""
    query = INSTANCES.read(exchange)
    if exchange.variables["dag_run_id"] == ALL:
        runs = await dag_runs.several(exchange, [test for test in query.conditions if test.field in _OF_RUN])
    else:
        runs = [await dag_runs.one(exchange)]
    instances: list[tuple[Any, list[Any]]] = []
    count = 0
    for run in runs:
        instances.append((run, await instances_of(exchange, run)))
        if (count := count + len(instances[-1][1])) > ROWS_MAX:
            raise Refusal(400, f"The runs have more than {ROWS_MAX} task instances; narrow the dates")
    return await work_pool.compute(exchange.namespace, _page, query, instances)


def _page(query: Query, instances: list[tuple[Any, list[Any]]]) -> Reply:
    """Returns the reply with one page of task instances. `instances` pairs each run with its instances."""
    allowance.spend(sum(len(some) for _, some in instances) * (_ROW_UNITS + len(query.conditions)))
    pairs = ((run, instance) for run, some in instances for instance in some)
    page, total = query.page([_row(run, instance, position) for position, (run, instance) in enumerate(pairs)])
    listed = [views.instance(*row["of"]) for row in page]
    return Reply({"task_instances": listed, "total_entries": total, **views.NO_CURSORS})


def _row(found: airflow_pb2.DagRun, task: airflow_pb2.TaskInstance, position: int) -> dict[str, object]:
    """Returns a task instance's fields for filtering and sorting, with its messages under `of`."""
    return {
        "of": (found, task),
        "id": position,
        "dag_id": found.dag_id,
        "run_id": found.run_id,
        "dag_version": found.run.generation,
        "run_after": views.run_after_ms(found),
        "logical_date": views.logical_date_ms(found),
        "task_id": task.task_id,
        "task_display_name": task.name or task.step,
        "operator": task.type,
        "state": task.state or None,
        "try_number": task.try_number,
        "map_index": task.map_index,
        "start_date": task.started_ms or None,
        "end_date": task.ended_ms or None,
        "duration": views.duration_ms(task),
    }


async def _instance(exchange: Exchange) -> tuple[Any, Any]:
    """Returns the run and the instance that the path and `map_index` name. Raises Refusal (404)."""
    index, step = parameters.single(exchange, "map_index", integer, UNMAPPED), exchange.variables["task_id"]
    found = await dag_runs.one(exchange)
    for instance in await instances_of(exchange, found, step=step, map_index=index):
        return found, instance
    if index == UNMAPPED and await instances_of(exchange, found, step=step, map_index=0):
        raise Refusal(404, "Task instance is mapped, add the map_index value to the URL")
    names = f"dag_id: `{found.run.workflow}`, run_id: `{found.run_id}` and task_id: `{step[:250]}`"
    raise Refusal(404, f"The Task Instance with {names} was not found")


async def get_instance(exchange: Exchange) -> Reply:
    return Reply(views.instance(*await _instance(exchange)))


async def get_log(exchange: Exchange) -> Reply:
    """Answers with the log of one try as JSON or NDJSON, or with a line that explains why it has none."""
    parameters.single(exchange, "full_content", parameters.boolean, False)  # an answer is never one part of several
    text = exchange.variables["try_number"]
    if not (text.isascii() and text.isdigit() and len(text) < 10):
        raise invalid("path", "try_number", "int_parsing", "Input should be a valid integer")
    found, task = await _instance(exchange)
    number = int(text)
    if number > task.try_number or (task.try_number and not number):
        raise Refusal(404, "TaskInstance not found")
    if not number:
        lines = [f"Task did not run; its state is {task.state or 'none'}."]
    elif task.job and task.tries:
        lines = await _job_log(exchange, found, task.tries[number - 1])
    else:
        lines = [f"This is a step of type {task.type}; only jobs have a log."]
    if task.error and number == task.try_number:
        lines.append(task.error)
    content = [{"event": line} for line in lines]
    if exchange.headers.get("Accept", "").startswith(NDJSON):
        return Reply("".join(json.dumps(line) + "\n" for line in content).encode(), content_type=NDJSON)
    return Reply({"content": content, "continuation_token": None})


async def _job_log(exchange: Exchange, found: airflow_pb2.DagRun, wanted: Any) -> list[str]:
    """Returns the notes and the last lines of one attempt's log."""
    request = step_job_pb2.GetStepLogsRequest(
        namespace=exchange.namespace,
        run=found.run.id,
        token=wanted.token,
        attempt=wanted.attempt,
        tail_lines=LOG_LINES_MAX,
    )
    data, notes, cut = bytearray(), [], False
    async with aclosing(exchange.stream("StepJobService/GetStepLogs", request)) as pieces:
        async for piece in pieces:
            notes += [piece.note] if piece.note else []
            data += piece.data
            cut = cut or len(data) > LOG_BYTES_MAX
            del data[:-LOG_BYTES_MAX]
    lines = data.decode(errors="replace").removesuffix("\n").split("\n") if data else []
    if cut or len(lines) >= LOG_LINES_MAX:
        notes.append(f"Only the end of the log is shown; see: cloudlessctl logs run/{found.run.id}")
    return [*notes, *lines[-LOG_LINES_MAX:]]


def _xcoms(task: airflow_pb2.TaskInstance) -> dict[str, Any]:
    """Returns an instance's XComs by key."""
    output = json_values.decode(task.output_json or json_values.NULL)
    if task.from_file:
        return output["xcom"] if isinstance(output, dict) and isinstance(output.get("xcom"), dict) else {}
    return {} if output is None else {XCOM_KEY: output}


async def list_xcoms(exchange: Exchange) -> Reply:
    """Answers with a page of one task instance's XCom entries, without their values."""
    query, step = XCOMS.read(exchange), exchange.variables["task_id"]
    if step == ALL:
        raise unsupported("path", "task_id", "name one task")
    found, task = await _instance(exchange)
    page, total = query.page([views.xcom(found, task, key) for key in _xcoms(task)])
    return Reply({"xcom_entries": page, "total_entries": total})


async def get_xcom(exchange: Exchange) -> Reply:
    parameters.single(exchange, "deserialize", parameters.boolean, False)  # JSON is its own deserialized form
    as_text, key = parameters.single(exchange, "stringify", parameters.boolean, False), exchange.variables["xcom_key"]
    found, task = await _instance(exchange)
    if key not in (values := _xcoms(task)):
        raise Refusal(404, f"XCom entry with key: `{key[:250]}` not found")
    return await stored_xcoms.reply(exchange, views.xcom(found, task, key), values[key], as_text=as_text)
