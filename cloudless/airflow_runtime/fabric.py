"""Calls the fabric's API with the task's service account, for requests that go beyond the task's own run."""

from __future__ import annotations

import json
import os
import time
from functools import cache
from pathlib import Path
from typing import Any

import grpc
from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

from . import DESCRIPTORS
from .names import step_name

_TRIES = 30
_PASSING = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.RESOURCE_EXHAUSTED)
_ACCOUNT = 'give the task executor_config={"cloudless": {"serviceAccount": "airflow-operator"}}'


class Conflict(RuntimeError):
    """Signals that another writer came first."""


@cache
def _connection() -> tuple[Any, Any]:
    """Returns the API's descriptor pool and a TLS gRPC channel, or raises without a service account."""
    if "CLOUDLESS_TOKEN_FILE" not in os.environ:
        raise RuntimeError(f"the task reaches beyond its own run, and has no service account; {_ACCOUNT}")
    pool = descriptor_pool.DescriptorPool()
    for file in descriptor_pb2.FileDescriptorSet.FromString(Path(__file__).with_name(DESCRIPTORS).read_bytes()).file:
        pool.Add(file)
    trust = grpc.ssl_channel_credentials(Path(os.environ["CLOUDLESS_CA_FILE"]).read_bytes())
    name = f"coordinator.{os.environ['CLOUDLESS_TRUST_DOMAIN']}"
    options = [("grpc.ssl_target_name_override", name), ("grpc.enable_http_proxy", 0)]
    return pool, grpc.secure_channel(os.environ["CLOUDLESS_API"], trust, options)


def call(service: str, name: str, /, **fields: Any) -> Any:
    """Calls an API method in the task's namespace, with retries, so the call must be repeatable. Raises LookupError if
    its subject does not exist, Conflict, and RuntimeError."""
    pool, channel = _connection()
    method = pool.FindMethodByName(f"cloudless.api.v1.{service}Service.{name}")
    request: Any = message_factory.GetMessageClass(method.input_type)(**fields)
    getattr(request, "metadata", request).namespace = os.environ["CLOUDLESS_NAMESPACE"]
    send = channel.unary_unary(f"/{method.containing_service.full_name}/{name}")
    for left in reversed(range(_TRIES)):
        token = Path(os.environ["CLOUDLESS_TOKEN_FILE"]).read_text().strip()
        try:
            answer = send(request.SerializeToString(), timeout=30, metadata=[("authorization", f"Bearer {token}")])
            break
        except grpc.RpcError as error:
            if not left or error.code() not in _PASSING:
                raise _translated(error) from None
            time.sleep(2)
    return message_factory.GetMessageClass(method.output_type).FromString(answer)


def _translated(error: Any) -> Exception:
    """Converts a gRPC error into a LookupError, a Conflict or a RuntimeError."""
    if error.code() is grpc.StatusCode.PERMISSION_DENIED:
        return RuntimeError(f"{error.details()}; {_ACCOUNT}")
    kinds = {"NOT_FOUND": LookupError, "ABORTED": Conflict, "ALREADY_EXISTS": Conflict}
    return kinds.get(error.code().name, RuntimeError)(error.details())


def runs(dag_id: str, *conditions: tuple[str, str, Any], order: str = "-id", limit: int = 200) -> list[Any]:
    """Searches a DAG's runs. A condition is a field, an operator, and texts or times. One without values always
    holds."""
    stated = [
        {"field": field, "operator": operator}
        | ({"texts": values} if isinstance(values[0], str) else {"numbers": list(map(milliseconds, values))})
        for field, operator, values in conditions
        if values
    ]
    try:
        found = call("Airflow", "SearchDagRuns", workflow=dag_id, conditions=stated, order_by=[order], limit=limit)
    except LookupError:
        return []
    return list(found.runs)


def milliseconds(date: Any) -> int:
    return int(date.timestamp() * 1000)


def instances(run: Any) -> list[Any]:
    """Fetches the task instances of the run from the fabric."""
    return list(call("Airflow", "ListTaskInstances", run=run.run.id).instances)


def outputs(run_id: int, task_id: str) -> dict[int, Any]:
    """Returns the outputs of a task in a run, by map index. A failed or skipped instance has only its XComs, or no
    entry."""
    step, found = step_name(task_id), {}
    listed = call("Airflow", "ListTaskInstances", run=run_id).instances
    for index in (ti.map_index for ti in listed if ti.step == step and ti.ended_ms):
        for ti in call("Airflow", "ListTaskInstances", run=run_id, step=step, map_index=index).instances:
            if ti.output_json:
                found[index] = json.loads(ti.output_json) or {}
    return found


def stored(name: str) -> Any:
    """Returns the config map of this name, or None."""
    try:
        return call("ConfigMap", "GetConfigMap", name=name).configmap
    except LookupError:
        return None


def replace_in_secret(name: str, key: str, value: str | None) -> bool:
    """Replaces a key's value if the secret has that key, and returns whether it did. None deletes the key."""
    try:
        keys = [entry.key for entry in call("Secret", "GetSecret", name=name).secret.entries]
    except LookupError:
        return False
    if key in keys:
        change: dict[str, Any] = {"remove_keys": [key]} if value is None else {"set_data": {key: value.encode()}}
        call("Secret", "UpdateSecret", name=name, **change)
    return key in keys


def store(name: str, changes: dict[str, str | None]) -> None:
    """Changes keys of a config map. None deletes one."""
    for _ in range(_TRIES):
        old = stored(name)
        data = {
            key: value for key, value in (dict(old.spec.data if old else {}) | changes).items() if value is not None
        }
        spec = {"data": data, "binary_data": dict(old.spec.binary_data) if old else {}}
        metadata, revision = (old.metadata, old.revision) if old else ({"name": name}, 0)
        try:
            call("ConfigMap", "PutConfigMap", metadata=metadata, spec=spec, expected_revision=revision)
        except Conflict:
            continue
        return
    raise Conflict(f"config map {name} changed {_TRIES} times while this task tried to write it")
