"""Provides the storage process's entry point. Only the agent starts it; `orders` defines their protocol."""

import asyncio
import contextlib
import ctypes
import gc
import os
import resource
import signal
import sys
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Final

import msgspec
import uvloop
from prometheus_client import REGISTRY, Metric, ProcessCollector, disable_created_metrics, generate_latest

from cloudless.host import extras, function_annotations, malloc_tuning
from cloudless.host.deferred_imports import deferred
from cloudless.host.tls_clients import without_system_cas

# structlog imports rich if it can, for tracebacks that we render ourselves. aiohttp loads the system's CAs twice, for
# a client that we do not use. Every import delays the request that starts this process.
with (
    extras.hidden("rich"),
    without_system_cas(),
    deferred("google.protobuf.internal.python_message"),
    function_annotations.dropped(),
):
    from cloudless.agent.storage import orders
    from cloudless.agent.storage.node import StorageNode
    from cloudless.agent.storage.orders import Call, Orders, Report, Setup
    from cloudless.aio.tasks import TaskSet
    from cloudless.errors import CloudlessError
    from cloudless.observe import log as logging_setup

_PR_SET_PDEATHSIG: Final = 1
_OPEN_FILES: Final = 16384
_THREADS: Final = 96  # more than the pools of asyncio, gRPC and the chunk store have together


class _OwnMetrics:
    """Collects the metrics that the agent does not export itself."""

    def collect(self) -> Iterator[Metric]:
        """Yields the registry's storage and S3 metrics only."""
        return (
            metric for metric in REGISTRY.collect() if metric.name.startswith(("cloudless_storage_", "cloudless_s3_"))
        )


def _send(message: Report) -> None:
    """Writes the report to stdout for the agent, and ignores a failure."""
    with contextlib.suppress(OSError):
        sys.stdout.buffer.write(orders.line(message))
        sys.stdout.buffer.flush()


def _tune(agent_pid: int) -> None:
    """Ties the process's life to the agent's, and sets its allocator, resource limits and OOM score."""
    libc = ctypes.CDLL(None)
    # EOF on its input stops a responsive process. This signal also stops a hung process.
    libc.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
    if os.getppid() != agent_pid:
        sys.exit(0)
    malloc_tuning.reuse_large_buffers()
    malloc_tuning.limit_arenas(1)
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, min(hard, _OPEN_FILES)), hard))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))  # the process's memory holds the keys of buckets
    with contextlib.suppress(OSError):  # the agent may be shielded from the OOM killer; this process can be restarted
        Path("/proc/self/oom_score_adj").write_text("0")
    gc.freeze()


def _limit_allocations(memory_limit_bytes: int) -> None:
    """Stops memory growth that is too fast for the agent, which enforces the limit. The kernel also counts unused
    mappings, so this bound is well above the limit and leaves space for thread stacks."""
    stack_bytes = max(resource.getrlimit(resource.RLIMIT_STACK)[0], 8 * 2**20)
    wanted = 2 * memory_limit_bytes + _THREADS * stack_bytes
    soft, hard = resource.getrlimit(resource.RLIMIT_DATA)
    if soft == resource.RLIM_INFINITY or wanted < soft:
        resource.setrlimit(resource.RLIMIT_DATA, (wanted, hard))


async def _run() -> None:
    """Reads the setup and orders from stdin, and runs the node until it is idle or stdin ends."""
    loop, lines = asyncio.get_running_loop(), asyncio.StreamReader(orders.LINE_BYTES_MAX)
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(lines), sys.stdin)
    if not (line := await lines.readline()):
        return
    setup = msgspec.json.decode(line, type=Setup)
    _tune(setup.agent_pid)
    _limit_allocations(setup.memory_limit_bytes)
    logging_setup.configure(SimpleNamespace(level=setup.log_level, format=setup.log_format), "storage")
    disable_created_metrics()  # type: ignore[no-untyped-call]
    ProcessCollector(namespace="cloudless_storage")
    if not (line := await lines.readline()):
        return
    node = StorageNode(setup, msgspec.json.decode(line, type=Orders))
    _send(Report(loaded=True))

    async def answer(call: Call) -> None:
        """Runs one chunk call, and reports its answer or error to the agent."""
        try:
            _send(Report(number=call.number, answer=await node.chunk_call(call.request)))
        except CloudlessError as error:
            _send(Report(number=call.number, error=(error.code, error.message, error.reason, error.remedy)))

    async def listen() -> None:
        """Reads stdin to its end, answering metrics requests, starting calls and applying orders."""
        calls = TaskSet()
        async for line in lines:
            if line == orders.METRICS:
                _send(Report(metrics=generate_latest(_OwnMetrics()).decode()))
            elif isinstance(message := msgspec.json.decode(line, type=Orders | Call), Call):
                calls.spawn(answer(message))
            else:
                node.obey(message)

    async def serve() -> None:
        """Runs the node until it is idle, and then reports the handover."""
        _send(Report(handover=await node.run(), metrics=generate_latest(_OwnMetrics()).decode()))

    running, *others = map(asyncio.create_task, (serve(), listen(), malloc_tuning.trim_when_quiet()))
    done, _ = await asyncio.wait((running, *others), return_when=asyncio.FIRST_COMPLETED)
    running.cancel()
    await asyncio.wait([running])
    for task in done:
        task.result()


def main() -> int:
    # A terminal and systemd signal the whole group. The agent stops this process once it no longer needs it.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, signal.SIG_IGN)
    try:
        uvloop.run(_run())
    except (CloudlessError, OSError) as error:
        _send(Report(failure=str(error)))
        return 1
    except MemoryError:
        _send(Report(failure="it ran out of memory; see storage.memory_limit"))
        return 1
    return 0


if __name__ == "__main__":
    status = main()
    sys.stderr.flush()
    os._exit(status)  # gRPC would wait seconds for its threads
