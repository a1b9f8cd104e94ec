"""Runs the built-in worker in a replica, until SIGTERM."""

import asyncio
import logging
import os
import signal
from concurrent.futures import ThreadPoolExecutor

from cloudless.aio.tasks import cancel_all
from cloudless.host import malloc_tuning
from cloudless.host.deferred_imports import deferred

with deferred("google.protobuf.internal.python_message"):  # only for protobuf without its C extension
    from cloudless.builtin_worker.coordinator import Coordinator
    from cloudless.builtin_worker.exchange import OutboundClient
    from cloudless.builtin_worker.worker import TASKS_AT_ONCE, Worker


async def main() -> None:
    loop, stop = asyncio.get_running_loop(), asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stop.set)
    loop.set_default_executor(ThreadPoolExecutor(2 * TASKS_AT_ONCE))  # slow mail must not hold up name lookups
    trimming = asyncio.create_task(malloc_tuning.trim_when_quiet())
    async with Coordinator(os.environ) as coordinator, OutboundClient() as outside:
        await Worker(coordinator, outside).run(stop)
    await cancel_all([trimming])


if __name__ == "__main__":
    logging.basicConfig(format="%(asctime)s %(levelname)s %(message)s")
    logging.getLogger("cloudless").setLevel(logging.INFO)
    malloc_tuning.limit_arenas()
    asyncio.run(main())
