"""Reads the logs of a replica, and runs programs in it."""

from __future__ import annotations

import warnings
from collections.abc import Sequence
from typing import Final

from cloudless.api.v1 import control_pb2
from cloudless.client._calls.resuming import RECONNECT_ATTEMPTS_MAX, log_may_return, reconnect_delay_ms
from cloudless.client._calls.steps import Emit, Open, Receive, Sleep, Steps, milliseconds
from cloudless.client._results import ExecResult
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, ResourceExhausted

OUTPUT_BYTES_MAX: Final = 64 * 2**20  # of one `exec`, which keeps it in memory
_CHUNK_BYTES: Final = 64 * 2**10


def logs(
    id: str, namespace: str, *, container: str, follow: bool, tail_lines: int | None, previous: bool
) -> Steps[None]:
    """Emits a replica's output as bytes. A broken stream resumes at the position of its last message."""
    request = control_pb2.LogsRequest(
        namespace=namespace,
        replica_id=id,
        container=container,
        follow=follow,
        tail_lines=-1 if tail_lines is None else tail_lines,
        previous=previous,
    )
    failures, emitted = 0, False
    while True:
        try:
            yield Open("Workload", "Logs", request)
            while (message := (yield Receive())) is not None:
                failures = 0
                if message.position:
                    request.from_position, request.tail_lines = message.position, -1
                if message.missed_bytes:
                    lost = f"{message.missed_bytes} bytes of the log of {id} were rotated away during a break"
                    warnings.warn(lost, stacklevel=1)
                if message.data:
                    emitted = True
                    yield Emit(message.data)
            return
        except CloudlessError as error:
            failures += 1
            resumable = request.from_position or (follow and not emitted)
            if not (resumable and log_may_return(error)) or failures > RECONNECT_ATTEMPTS_MAX:
                raise
        yield Sleep(reconnect_delay_ms(failures) if failures > 1 else 0)


def execute(
    id: str, namespace: str, command: Sequence[str], *, container: str, stdin: bytes, timeout_s: float | None
) -> Steps[ExecResult]:
    """Runs the command in the replica, and returns its exit code and its buffered stdout and stderr."""
    if isinstance(command, str):
        raise InvalidArgument("the command is one string", remedy='give a list, such as ["sh", "-c", "ls /"]')
    start = control_pb2.ExecStart(
        namespace=namespace, replica_id=id, container=container, command=command, stdin=bool(stdin)
    )
    requests = [control_pb2.ExecRequest(start=start)]
    if stdin:
        chunks = (stdin[at : at + _CHUNK_BYTES] for at in range(0, len(stdin), _CHUNK_BYTES))
        requests += [control_pb2.ExecRequest(stdin=chunk) for chunk in chunks]
        requests.append(control_pb2.ExecRequest(stdin_closed=True))
    yield Open("Workload", "Exec", requests, None if timeout_s is None else milliseconds(timeout_s))
    stdout, stderr = bytearray(), bytearray()
    while (message := (yield Receive())) is not None:
        if message.WhichOneof("message") == "exit_code":
            return ExecResult(message.exit_code, bytes(stdout), bytes(stderr))
        stdout += message.stdout
        stderr += message.stderr
        if len(stdout) + len(stderr) > OUTPUT_BYTES_MAX:
            raise ResourceExhausted(
                f"the program wrote more than {OUTPUT_BYTES_MAX // 2**20} MiB",
                reason="TooLarge",
                remedy="write the output to a file, and fetch it with `cloudlessctl cp`",
            )
    raise FailedPrecondition(
        "the stream ended without the program's exit code",
        reason="ExecInterrupted",
        remedy="check whether the replica stopped or its node disconnected",
    )
