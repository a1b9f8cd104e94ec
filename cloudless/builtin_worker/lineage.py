"""Sends OpenLineage run events. A run of a workflow is an OpenLineage run, and the parent of those of its steps."""

import uuid
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any, Final

from cloudless import __version__
from cloudless.builtin_worker.exchange import JSON, OutboundClient, headers_of
from cloudless.builtin_worker.task import Task
from cloudless.workflow.engine.values import json_values

PRODUCER: Final = f"https://cloudless.dev/workflows/{__version__}"
_SPEC: Final = "https://openlineage.io/spec"
_TYPES: Final = {"started": "START", "succeeded": "COMPLETE", "failed": "FAIL", "cancelled": "ABORT"}
_FACET_VERSIONS: Final = {
    "ParentRunFacet": "1-2-0",
    "NominalTimeRunFacet": "1-0-1",
    "ErrorMessageRunFacet": "1-0-1",
    "JobTypeJobFacet": "2-0-4",
    "DatasourceDatasetFacet": "1-0-1",
    "DataQualityAssertionsDatasetFacet": "1-1-0",
}


async def execute(task: Task, outside: OutboundClient) -> None:
    """Posts the task's run event to the lineage server, and raises if the server refuses it."""
    given = task.input
    event = run_event(given["run"], given["event"], namespace=given.get("namespace") or given["run"]["namespace"])
    headers = headers_of(task, given) | {"content-type": JSON}
    who = "the lineage server"
    answer = await outside.send(
        "POST", given["url"], headers, json_values.encode(event).encode(), limit_bytes=4096, who=who
    )
    if not answer.ok:
        raise answer.failure(who)


def run_event(run: Mapping[str, Any], event: Mapping[str, Any], *, namespace: str) -> dict[str, Any]:
    """Builds an OpenLineage run event from the facts `run` and `event`. It is identical for each delivery attempt."""
    workflow = {"namespace": namespace, "name": run["workflow"]}
    run_id, job = run["uid"], workflow
    facets = {"nominalTime": _facet("NominalTimeRunFacet", nominalStartTime=run["time"])}
    if event["step"]:
        run_id = str(uuid.uuid5(uuid.UUID(run["uid"]), event["key"]))
        job = {"namespace": namespace, "name": f"{run['workflow']}.{event['step']}"}
        facets["parent"] = _facet("ParentRunFacet", run={"runId": run["uid"]}, job=workflow)
    if error := event.get("error"):
        message = ": ".join(filter(None, (error["code"], error["message"])))
        facets["errorMessage"] = _facet("ErrorMessageRunFacet", message=message, programmingLanguage="none")
    kind = "TASK" if event["step"] else "DAG"
    job_type = _facet("JobTypeJobFacet", processingType="BATCH", integration="CLOUDLESS", jobType=kind)
    inputs, outputs = ([_dataset(text, namespace) for text in event[side]] for side in ("reads", "writes"))
    if checks := event.get("checks"):
        results = [
            {"assertion": name, "success": not severity} | ({"severity": severity} if severity else {})
            for result, severity in (("passed", ""), ("warned", "warn"), ("failed", "error"))
            for name in checks[result]
        ]
        # A step checks what it has written; one that only reads is a quality gate for its inputs.
        for dataset in outputs or inputs:
            place = dataset.setdefault("facets" if outputs else "inputFacets", {})
            place["dataQualityAssertions"] = _facet("DataQualityAssertionsDatasetFacet", assertions=results)
    return {
        "eventType": _TYPES[event["type"]],
        "eventTime": datetime.fromtimestamp(event["timeMs"] / 1000, UTC).isoformat(timespec="milliseconds"),
        "producer": PRODUCER,
        "schemaURL": f"{_SPEC}/2-0-2/OpenLineage.json#/$defs/RunEvent",
        "run": {"runId": run_id, "facets": facets},
        "job": job | {"facets": {"jobType": job_type}},
        "inputs": inputs,
        "outputs": outputs,
    }


def _dataset(text: str, namespace: str) -> dict[str, Any]:
    """Converts a name to an OpenLineage dataset. By its conventions, `s3://lake/orders` is `orders` in `s3://lake`."""
    scheme, separator, rest = text.partition("://")
    if not separator:
        return {"namespace": namespace, "name": text}
    authority, _, path = rest.partition("/")
    if not authority:
        return {"namespace": scheme, "name": rest}
    source = f"{scheme}://{authority.rpartition('@')[2]}"
    facets = {"dataSource": _facet("DatasourceDatasetFacet", name=source, uri=source)}
    return {"namespace": source, "name": path or "/", "facets": facets}


def _facet(name: str, /, **fields: Any) -> dict[str, Any]:
    """Returns an OpenLineage facet: the fields, with the producer and the schema's URL."""
    url = f"{_SPEC}/facets/{_FACET_VERSIONS[name]}/{name}.json#/$defs/{name}"
    return {"_producer": PRODUCER, "_schemaURL": url, **fields}
