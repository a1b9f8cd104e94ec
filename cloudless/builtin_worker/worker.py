"""Leases built-in tasks and runs them concurrently."""

import asyncio
import contextlib
import logging
import traceback
from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any, Final

from cloudless.aio.backoff import Backoff
from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.api.v1 import builtin_pb2 as pb
from cloudless.builtin_worker import ai_step, http_step, lineage
from cloudless.builtin_worker.coordinator import Coordinator
from cloudless.builtin_worker.exchange import OutboundClient
from cloudless.builtin_worker.task import Failed, Task
from cloudless.errors import CloudlessError, InvalidArgument, Unauthenticated
from cloudless.workflow.engine.limits import MESSAGE_CHARS_MAX
from cloudless.workflow.engine.values import json_values

if TYPE_CHECKING:
    from google.protobuf.message import Message

log = logging.getLogger(__name__)

TASKS_AT_ONCE: Final = 32
POLL_S: Final = 20.0
GRACE_S: Final = 20.0  # for running tasks when it stops; less than the workload's grace period
INFO_BYTES_MAX: Final = 8192
_ABANDON_TIMEOUT_S: Final = 5.0
_ENDED: Final = frozenset({"TaskNotFound", "AttemptEnded"})


async def _rest(task: Task, outside: OutboundClient) -> Any:
    """Runs the task with Camunda's REST connector, and returns its output."""
    from cloudless.builtin_worker import rest_connector  # only connectors need FEEL

    return await rest_connector.execute(task, outside)


async def _notify(task: Task, outside: OutboundClient) -> Any:
    from cloudless.builtin_worker import notifications  # only these need the mail libraries

    return await notifications.execute(task, outside)


# Each with the seconds that an attempt may take if its step has no timeout.
EXECUTORS: Final[Mapping[str, tuple[Callable[[Task, OutboundClient], Awaitable[Any]], float]]] = {
    "http": (http_step.execute, 60),
    "rest": (_rest, 3600),
    "ai": (ai_step.execute, 600),
    "notify": (_notify, 60),
    "lineage": (lineage.execute, 30),
}


class Worker:
    def __init__(self, coordinator: Coordinator, outside: OutboundClient, *, grace_s: float = GRACE_S) -> None:
        self._coordinator, self._outside, self._grace_s = coordinator, outside, grace_s
        self._running = TaskSet()

    async def run(self, stop: asyncio.Event) -> None:
        """Polls for tasks and runs them until `stop`. Then it lets running tasks finish for a while, and gives the
        others back."""
        polling, stopped = asyncio.create_task(self._poll()), asyncio.create_task(stop.wait())
        try:
            await asyncio.wait((polling, stopped), return_when=asyncio.FIRST_COMPLETED)
            polling.cancel()
            if self._running:
                await asyncio.wait(self._running, timeout=self._grace_s)
        finally:
            left = (polling, stopped, *self._running)
            for task in left:
                task.cancel()
            await asyncio.wait(left)
        if not polling.cancelled():
            polling.result()

    async def _poll(self) -> None:
        """Polls for tasks forever, as many as there are free slots, and spawns a handler for each."""
        log.info("waiting for tasks")
        while True:
            while len(self._running) >= TASKS_AT_ONCE:
                await asyncio.wait(self._running, return_when=asyncio.FIRST_COMPLETED)
            request = pb.PollBuiltinTasksRequest(limit=TASKS_AT_ONCE - len(self._running), wait_ms=int(POLL_S * 1000))
            for leased in (await self._call("PollBuiltinTasks", request, wait_s=POLL_S)).tasks:
                self._running.spawn(self._serve(leased))

    async def _call(self, method: str, request: Message, *, wait_s: float = 0) -> Any:
        """Calls a method, and retries until a coordinator decides. A refused token is retried too, because the agent
        renews it."""
        backoff = Backoff(first_s=0.2, max_s=3.0)
        while True:
            try:
                return await self._coordinator.call(method, request, wait_s=wait_s)
            except CloudlessError as error:
                if not error.retryable and not isinstance(error, Unauthenticated):
                    raise
                if not backoff.failures:
                    log.warning("%s is delayed: %s", method, error.message)
            await asyncio.sleep(backoff.fail())

    async def _serve(self, leased: pb.BuiltinTask) -> None:
        """Runs a leased task while renewing its lease, and reports its result or that it was abandoned."""
        work, lease = asyncio.create_task(self._attempt(leased)), asyncio.create_task(self._renew(leased))
        try:
            await asyncio.wait((work, lease), return_when=asyncio.FIRST_COMPLETED)
            if work.done():
                await self._call("SettleBuiltinTask", work.result())
            else:
                lease.result()
        except CloudlessError as error:  # mostly, the step was cancelled or timed out, or another attempt ended it
            log.info("run %d: the %s task was dropped: %s", leased.task.run_id, leased.type, error.message)
        except asyncio.CancelledError:
            if not work.done():
                work.cancel()
                with contextlib.suppress(CloudlessError, TimeoutError):  # else its lease ends
                    async with asyncio.timeout(_ABANDON_TIMEOUT_S):
                        await self._call(
                            "SettleBuiltinTask", pb.SettleBuiltinTaskRequest(task=leased.task, abandoned=True)
                        )
            raise
        finally:
            await cancel_all([work, lease])

    async def _renew(self, leased: pb.BuiltinTask) -> None:
        """Renews the task's lease every third of its duration, until cancelled or refused."""
        while True:
            await asyncio.sleep(leased.lease_ms / 3000)
            await self._call("RenewBuiltinTask", pb.RenewBuiltinTaskRequest(task=leased.task))

    async def _attempt(self, leased: pb.BuiltinTask) -> pb.SettleBuiltinTaskRequest:
        """Fetches the task's secrets, runs it, and returns the request that reports its outcome."""
        task = Task(json_values.decode(leased.input_json), leased.task.key, leased.task.attempt)
        try:
            if leased.has_secrets:
                task.secrets = await self._secrets(leased)
        except Failed as failure:
            return _report(leased, task, failure)
        return _report(leased, task, await outcome(leased.type, task, self._outside, leased.timeout_ms / 1000))

    async def _secrets(self, leased: pb.BuiltinTask) -> dict[str, str]:
        """Fetches the task's secrets by purpose as text without trailing newlines, or fails the task."""
        try:
            answer = await self._call("GetBuiltinTaskSecrets", pb.GetBuiltinTaskSecretsRequest(task=leased.task))
            # A value that came from a file usually ends with a newline.
            return {purpose: value.decode().rstrip("\r\n") for purpose, value in answer.values.items()}
        except UnicodeDecodeError:
            raise Failed("SecretNotText", "a secret of this step is not UTF-8 text", incident=True) from None
        except CloudlessError as error:
            if error.reason in _ENDED:
                raise
            raise Failed(error.reason, "; ".join(filter(None, (error.message, error.remedy))), incident=True) from None


async def outcome(task_type: str, task: Task, outside: OutboundClient, timeout_s: float = 0) -> str | Failed:
    """Runs the task. Returns its JSON output or its failure. These and `task.info` are free of secrets."""
    if task_type not in EXECUTORS:
        return Failed("WorkerOutdated", f"the agent of the built-in worker is too old for {task_type}", incident=True)
    execute, default_s = EXECUTORS[task_type]
    try:
        async with asyncio.timeout(timeout_s or default_s):
            return json_values.checked(task.redacted(await execute(task, outside)), "the output")
    except Failed as failure:
        failure.message = task.redacted(failure.message)[:MESSAGE_CHARS_MAX]
        return failure
    except TimeoutError:
        return Failed("Timeout", f"it did not finish within {timeout_s or default_s:.0f} s")
    except InvalidArgument as error:
        return Failed(error.reason, task.redacted(error.message), incident=True)
    except Exception as error:  # one task must not end the others; its text may quote a secret
        log.error(
            "%s in a %s task\n%s", type(error).__name__, task_type, "".join(traceback.format_tb(error.__traceback__))
        )
        return Failed("WorkerError", f"the built-in worker raised {type(error).__name__}; see its log", incident=True)
    finally:
        task.info = {name: task.redacted(value) for name, value in task.info.items()}


def _report(leased: pb.BuiltinTask, task: Task, result: str | Failed) -> pb.SettleBuiltinTaskRequest:
    """Builds the request that settles a task with its result, and logs the outcome."""
    info = json_values.encode(task.info) if task.info else ""
    request = pb.SettleBuiltinTaskRequest(task=leased.task, info_json=info if len(info) <= INFO_BYTES_MAX else "")
    if isinstance(result, str):
        request.output_json = result
    else:
        request.failure.CopyFrom(
            pb.BuiltinTaskFailure(
                code=result.code,
                message=result.message.encode(errors="replace").decode(),
                permanent=result.permanent,
                incident=result.incident,
                delay_ms=result.delay_ms,
                business_payload_json=result.business_payload,
            )
        )
    ending = "succeeded" if isinstance(result, str) else f"failed: {result.code}"
    log.info("run %d: attempt %d of a %s task %s", leased.task.run_id, task.attempt, leased.type, ending)
    return request
