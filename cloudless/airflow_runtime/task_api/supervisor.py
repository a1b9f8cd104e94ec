"""Takes the place of Airflow's supervisor and API server. A method answers the request of its name."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import time
from datetime import UTC, datetime
from typing import Any

from airflow.sdk._shared.secrets_masker import redact
from airflow.sdk.exceptions import ErrorType
from airflow.sdk.execution_time import comms

from .. import workspace
from ..environment import WRITTEN_FOR
from ..names import step_name
from ..waits.waiting import Wait
from . import masked, xcoms
from .variables import Variables

# The runner also returns its outcome, and the rest is for Airflow's web UI.
_UNANSWERED = frozenset(
    ("TaskState", "RetryTask", "DeferTask", "RescheduleTask", "MaskSecret", "SetRenderedFields", "SetRenderedMapIndex")
)
_CONNECTION = "AIRFLOW_CONN_"
_SET_AT_IMPORT: dict[str, str] = {}  # variables are not stored then, because each task imports its file again
_OF_AIRFLOW_2 = {  # the connections that its database had from the start, and that need no server
    "fs_default": '{"conn_type": "fs", "extra": {"path": "/"}}',
    "sqlite_default": '{"conn_type": "sqlite", "host": "/tmp/sqlite_default.db"}',
}


class Settings:
    """Answers requests for variables and connections. Airflow itself reads only those whose names are in upper case."""

    def __init__(self, variables: Variables | None = None) -> None:
        self.variables = variables or Variables()

    def send(self, msg: Any) -> Any:
        """Answers a request by calling the method of its name, or forwards it if there is none."""
        kind = type(msg).__name__
        if kind in _UNANSWERED:
            return None
        name = re.sub(r"(?<=[a-z])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_", kind.replace("XCom", "Xcom")).lower()
        return getattr(self, name)(msg) if hasattr(self, name) else self._forward(name, msg)

    async def asend(self, msg: Any) -> Any:
        return await asyncio.to_thread(self.send, msg)

    def _forward(self, name: str, request: Any) -> Any:
        """Raises NotImplementedError for a request that has no method."""
        raise NotImplementedError(f"Airflow's request {type(request).__name__} is not supported here")

    def get_variable(self, request: Any) -> Any:
        """Returns the variable, preferring a value set at import, or a not-found error response."""
        if (value := _SET_AT_IMPORT.get(request.key, self.variables.get(request.key))) is None:
            return comms.ErrorResponse(error=ErrorType.VARIABLE_NOT_FOUND)
        return comms.VariableResult(key=request.key, value=value)

    def put_variable(self, request: Any) -> None:
        _SET_AT_IMPORT[request.key] = request.value or ""

    def get_variable_keys(self, request: Any) -> Any:
        """Returns one page of the variable names with the prefix, and their total number."""
        keys = [name for name in self.variables.names() if name.startswith(request.prefix or "")]
        return comms.VariableKeysResult(keys=keys[request.offset :][: request.limit], total_entries=len(keys))

    def get_connection(self, request: Any) -> Any:
        """Returns the connection from its URI or JSON in the environment, or a not-found response."""
        from airflow.sdk import Connection

        default = _OF_AIRFLOW_2.get(request.conn_id, "") if WRITTEN_FOR in os.environ else ""
        if not (text := os.environ.get(_CONNECTION + request.conn_id, default).strip()):
            return comms.ErrorResponse(error=ErrorType.CONNECTION_NOT_FOUND)
        found = (Connection.from_json if text[0] == "{" else Connection.from_uri)(text, conn_id=request.conn_id)
        fields = {name: getattr(found, name) for name in ("host", "schema", "login", "password", "port", "extra")}
        return comms.ConnectionResult(conn_id=request.conn_id, conn_type=found.conn_type or "generic", **fields)


class Supervisor(Settings):
    """Answers the requests of one task. `given` is the step's input, and `output` becomes its output."""

    def __init__(self, given: dict[str, Any], dag: Any, run: Any) -> None:
        super().__init__()
        self.given, self.dag, self.run = given, dag, run
        self.task_id: str = given["task"]
        self.map_index: int = given.get("index", -1)
        self.wait = Wait(given.get("checkpoint"))
        self.output: dict[str, Any] = {"xcom": self.wait.saved.get("xcom", {})}
        self.has_state: bool = self.wait.saved.get("has_state", False)
        self.triggers: list[dict[str, Any]] = []  # the asset events that have started the run
        self.root = space.root if (space := workspace.mounted()) else None

    def _forward(self, name: str, request: Any) -> Any:
        """Passes a request to the state stores or to `other_runs`, or raises NotImplementedError."""
        from . import other_runs, state_stores  # most tasks need no gRPC

        if "state_store" in name:
            self.has_state |= "task" in name
            return state_stores.answer(request, None if "task" in name else self._asset(request).name)
        if hasattr(other_runs, name):
            return getattr(other_runs, name)(request, self)
        return super()._forward(name, request)

    def outputs(self, task_id: str) -> dict[int, Any]:
        """Returns the outputs of a task of this run, by map index. Raises LookupError if they were not passed to this
        task."""
        if task_id == self.task_id:
            return {self.map_index: self.output}
        if task_id in self.dag.task_dict and step_name(task_id) not in self.given["steps"]:
            raise LookupError(f"the XComs of {task_id} were not passed to this task; make it a direct upstream task")
        output = self.given["steps"].get(step_name(task_id), {}).get("output")
        found = enumerate(output) if isinstance(output, list) else [(-1, output)]
        return {index: item for index, item in found if item is not None}

    def left_by(self, task_id: str) -> dict[int, Any]:
        """Returns the XComs of a failed or skipped task by map index, from the run's history: such a step has no
        output."""
        state = self.given["steps"].get(step_name(task_id), {}).get("state")
        if state not in ("failed", "skipped") or "CLOUDLESS_TOKEN_FILE" not in os.environ:
            return {}
        from .. import fabric

        return fabric.outputs(int(self.given["run"]["id"]), task_id)

    def latest_first(self, key: str) -> list[str]:
        """Returns the tasks of this run, ordered by when they pushed an XCom with the key, latest first."""

        def pushed(task_id: str) -> float:
            """Returns the latest time at which a task pushed the XCom key, or 0."""
            outputs = self.outputs(task_id).values()
            return max((float(output.get("pushed", {}).get(key, 0)) for output in outputs), default=0)

        passed = (task for task in self.dag.task_ids if task == self.task_id or step_name(task) in self.given["steps"])
        return sorted(passed, key=pushed, reverse=True)

    def stored_xcoms(self, request: Any) -> dict[int, Any]:
        """Returns a task's XComs for a key by map index, from this run or else from another one."""

        def values(outputs: dict[int, Any]) -> dict[int, Any]:
            """Returns the XCom with the requested key from each output that has it, by map index."""
            found = {}
            for at, output in outputs.items():
                with contextlib.suppress(KeyError):
                    found[at] = masked.xcom_of(output, request.key, self.root)
            return found

        is_own = (request.dag_id, request.run_id) == (self.run.dag_id, self.run.run_id)
        found, prior = (
            values(self.outputs(request.task_id) or self.left_by(request.task_id)) if is_own else {},
            getattr(request, "include_prior_dates", 0),
        )
        if found or (is_own and not prior):
            return found
        from .. import fabric

        date = self.run.logical_date or self.run.run_after
        wanted = ("order_time", "lte", [date]) if prior else ("run_id", "eq", [request.run_id])
        runs = fabric.runs(request.dag_id, wanted, order="-order_time")
        return next(filter(None, (values(fabric.outputs(run.run.id, request.task_id)) for run in runs)), {})

    def get_xcom(self, request: Any) -> Any:
        index = -1 if request.map_index is None else request.map_index
        return comms.XComResult(key=request.key, value=xcoms.value_of(self.stored_xcoms(request).get(index), self.root))

    def get_xcom_count(self, request: Any) -> Any:
        return comms.XComCountResponse(len=len(self.stored_xcoms(request)))

    def get_xcom_sequence_item(self, request: Any) -> Any:
        """Returns the XCom at the offset among a task's values, or a not-found error response."""
        try:
            stored = list(self.stored_xcoms(request).values())[request.offset]
        except IndexError:
            return comms.ErrorResponse(error=ErrorType.XCOM_NOT_FOUND)
        return comms.XComSequenceIndexResult(root=xcoms.value_of(stored, self.root))

    def get_xcom_sequence_slice(self, request: Any) -> Any:
        values = list(self.stored_xcoms(request).values())[request.start : request.stop : request.step]
        return comms.XComSequenceSliceResult(root=[xcoms.value_of(value, self.root) for value in values])

    def set_xcom(self, request: Any) -> None:
        """Puts the XCom into the step's output, and moves large values to the workspace to fit."""
        self.output["xcom"][request.key] = request.value
        if WRITTEN_FOR in os.environ:
            self.output.setdefault("pushed", {})[request.key] = round(time.time(), 3)
        xcoms.fit(self.output["xcom"], self._room_bytes(), self.root, int(self.given["run"]["id"]))
        if request.mapped_length is not None:
            self.output["length"] = request.mapped_length

    def _room_bytes(self) -> int:
        """Returns the space for XComs in the step's output, which is as large as possible if a reader has no
        workspace."""
        if self.root and not self.given.get("apart"):
            return xcoms.share_bytes(len(self.dag.task_dict), self.given.get("count", 1))
        return xcoms.BUCKET_BYTES_MAX if "CLOUDLESS_FILES" in os.environ else xcoms.OUTPUT_BYTES_MAX

    def delete_xcom(self, request: Any) -> None:
        self.output["xcom"].pop(request.key, None)

    def skip_downstream_tasks(self, request: Any) -> None:
        """Adds the tasks' step names to the output's list of steps to skip."""
        steps = (step_name(task if isinstance(task, str) else task[0]) for task in request.tasks)
        self.output["skip"] = sorted({*self.output.get("skip", ()), *steps})

    def succeed_task(self, request: Any) -> None:
        """Adds the task's asset events, and their partitions, to the step's output."""
        stated = request.outlet_events or []
        names = {outlet["dest_asset_key"]["name"] for outlet in stated}
        declared = [self._asset(outlet) for outlet in request.task_outlets or () if outlet.type != "AssetAlias"]
        plain = [
            {"dest_asset_key": {"name": asset.name, "uri": asset.uri}} for asset in declared if asset.name not in names
        ]
        for outlet in (*stated, *plain):
            aliases = [{"name": outlet["source_alias_name"]}] if "source_alias_name" in outlet else []
            event = {"asset": {**outlet["dest_asset_key"], "extra": {}}, "extra": outlet.get("extra", {})}
            event |= {"source_aliases": aliases, "timestamp": request.end_date.isoformat()}
            self.output.setdefault("events", []).append(event)
            if key := outlet.get("partition_key") or self.run.partition_key:
                event["partition_key"], date = key, self.run.partition_date
                for dataset in (event["asset"]["uri"], *(f"alias:{alias['name']}" for alias in aliases)):
                    keys = self.output.setdefault("partitions", {}).setdefault(dataset, {})
                    keys[key] = date.isoformat() if date and key == self.run.partition_key else None

    def create_hitl_detail_payload(self, request: Any) -> None:
        """Puts a question's redacted subject and body into the output; only one question is allowed."""
        if "form" not in self.given or "answer" in self.given:
            raise NotImplementedError("only a HITLOperator can ask for input, and only once")
        self.output |= {"subject": redact(request.subject), "body": redact(request.body or "")}

    def await_input_task(self, request: Any) -> None:
        self.output |= {"method": request.next_method, "arguments": request.next_kwargs or {}}

    def get_ti_count(self, request: Any) -> Any:
        """Answers for the task's own instances from its input, and forwards any other request."""
        if (request.task_ids, request.run_ids, request.states) == ([self.task_id], [self.run.run_id], None):
            return comms.TICount(count=self.given.get("count", 1))
        return self._forward("get_ti_count", request)

    def get_task_reschedule_start_date(self, _: Any) -> Any:
        """Answers with the start of the sensor's first attempt: in reschedule mode, its timeout spans its retries."""
        first = self.given["since"] if self.given["failures"] else datetime.fromtimestamp(self.wait.started, UTC)
        return comms.TaskRescheduleStartDate(start_date=first)

    def validate_inlets_and_outlets(self, _: Any) -> Any:
        return comms.InactiveAssetsResult(inactive_assets=[])

    def get_assets_by_alias(self, _: Any) -> Any:
        return comms.AssetsByAliasResult(assets=[])

    def _asset(self, request: Any) -> Any:
        """Returns the task's asset with the name or URI, or makes one up from it if none matches."""
        wanted = getattr(request, "name", None) or request.uri
        name, uri = next((asset for asset in self.given.get("assets", ()) if wanted in asset), (wanted, wanted))
        return comms.AssetResult(name=name, uri=uri, group="asset", extra={})

    get_asset_by_name = get_asset_by_uri = _asset

    def put_variable(self, request: Any) -> None:
        _SET_AT_IMPORT.pop(request.key, None)
        self.variables.put(request.key, request.value or "")

    def delete_variable(self, request: Any) -> Any:
        _SET_AT_IMPORT.pop(request.key, None)
        self.variables.put(request.key, None)
        return comms.OKResponse(ok=True)
