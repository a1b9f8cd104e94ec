"""Runs programs for one command in a job, where this machine cannot run them."""

import json
import os
import secrets
import sys
import threading
import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from typing import IO, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.deploy.requests import workload_batches
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.manifest import Source, parse

VARIABLE: Final = "CLOUDLESS_AIRFLOW_IN_JOB"
WORK: Final = "/work"
_LIFE_S: Final = 7200  # it also ends, and is removed, if the command is killed
IN_PYTHON: Final = {"command": ["python3", "-c", f"import time; time.sleep({_LIFE_S})"]}  # an image may lack `sleep`
_STUCK_MS: Final = 60_000
_FRAME_BYTES: Final = 64 * 2**10


def is_wanted(app: App) -> bool:
    """Returns whether DAG work must run in a job: if the user asks, or on Windows, where Airflow does not run and pip
    would choose the dependencies of Windows."""
    return os.name != "posix" or app.environment.get(VARIABLE, "") not in ("", "0", "false")


@dataclass(frozen=True, slots=True)
class Job:
    app: App
    replica_id: str
    purpose: str

    def run(self, command: Sequence[str], given: Iterable[bytes] = (), output: IO[bytes] | None = None) -> None:
        """Runs a command in the job, with `given` as its input. Its stdout goes to `output`, or else to standard error
        like its stderr. Raises CloudlessError."""
        start = control_pb2.ExecStart(
            namespace=self.app.namespace, replica_id=self.replica_id, command=command, stdin=True
        )
        ended, status = threading.Event(), None

        def requests() -> Iterator[Any]:
            """Yields the exec's start, its stdin in frames and its close, and then blocks until the exec ends."""
            yield control_pb2.ExecRequest(start=start)
            for data in given:
                for at in range(0, len(data), _FRAME_BYTES):
                    yield control_pb2.ExecRequest(stdin=data[at : at + _FRAME_BYTES])
            yield control_pb2.ExecRequest(stdin_closed=True)
            ended.wait()

        messages, cancel = rpc.Exec(self.app.client, requests())
        try:
            for message in messages:
                (output or sys.stderr.buffer).write(message.stdout)
                sys.stderr.buffer.write(message.stderr)
                sys.stderr.buffer.flush()
                if message.HasField("exit_code"):
                    status = message.exit_code
                    break
        finally:
            ended.set()
            cancel()
        if status != 0:
            cause = "it has stopped" if status is None else f"exit status {status}"
            raise _job_failed_error(self.purpose, cause, "see its output above; nothing was applied")

    def put(self, name: str, chunks: Iterable[bytes]) -> None:
        """Writes a file into the job's work directory."""
        self.run(["sh", "-c", 'cat >"$0"', f"{WORK}/{name}"], chunks)


@contextmanager
def running(app: App, purpose: str, container: Mapping[str, Any], architecture: str, **spec: Any) -> Iterator[Job]:
    """Starts a job, yields it once it runs, and deletes it afterwards. `container` and `spec` are fields of a manifest.
    The job has no credential. Raises CloudlessError."""
    name = f"dags-{container['name']}-{secrets.token_hex(4)}"
    usual = {"command": ["sleep", str(_LIFE_S)], "volumeMounts": [{"name": "work", "mountPath": WORK}]}
    spec |= {
        "type": "job",
        "containers": [{**usual, **container}],
        "volumes": [{"name": "work", "ephemeral": {}}],
        "placement": {"nodeSelector": {"arch": architecture} if architecture else {}},
        "completion": {"activeDeadline": f"{_LIFE_S}s", "ttlAfterFinished": "1m"},
        "termination": {"gracePeriod": "1s"},
    }
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": name}, "spec": spec}
    parsed = parse([Source(name, json.dumps(manifest))], namespace=app.namespace)
    for problem in parsed.problems:
        raise _job_failed_error(purpose, f"{problem.path}: {problem.message}", problem.remedy)
    app.note(f"starting workload/{name} to {purpose}")
    try:
        request = next(workload_batches(parsed.manifests, dry_run=False))
        (outcome,) = rpc.ApplyWorkloads(app.client, request).outcomes
        if outcome.error_code:
            raise _job_failed_error(purpose, outcome.error_message, outcome.error_remedy)
        yield Job(app, _started(app, name, purpose), purpose)
    finally:
        with suppress(CloudlessError):
            removal = control_pb2.DeleteWorkloadRequest(namespace=app.namespace, name=name)
            rpc.DeleteWorkload(app.client, removal)


def _started(app: App, name: str, purpose: str) -> str:
    """Waits until the job's container runs, and returns its replica's id. A slow pull may take as long as the job
    lives."""
    workload = control_pb2.GetWorkloadRequest(namespace=app.namespace, name=name)
    request = control_pb2.ListReplicasRequest(options={"namespace": app.namespace}, workload=name)
    patient_ms = app.clock.monotonic_ms() + _STUCK_MS
    while True:
        status = rpc.GetWorkload(app.client, workload).workload.status
        for replica in rpc.ListReplicas(app.client, request).replicas:
            if any(container.state == "running" for container in replica.status.containers):
                return str(replica.id)
            cause = status.reason and (replica.status.message or status.message or status.reason)
            cause = cause if replica.node_id else replica.placement.summary
            if status.failed or (cause and app.clock.monotonic_ms() > patient_ms):
                raise _job_failed_error(
                    purpose, cause or status.message, "a node must have its image and capacity for it"
                )
        time.sleep(0.5)


def _job_failed_error(purpose: str, cause: str, remedy: str) -> FailedPrecondition:
    return FailedPrecondition(f"a job cannot {purpose}: {cause}", reason="JobFailed", remedy=remedy)
