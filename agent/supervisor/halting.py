"""Tells an agent that runs only to stop its replicas when it is done."""

import asyncio
from collections.abc import Callable
from typing import Final

from cloudless.agent.runtime_api import ContainerState, Runtime
from cloudless.errors import Unavailable

_POLL_S: Final = 0.2
_CONNECT_POLLS: Final = 10
_REPORT_S: Final = 0.5


async def until_stopped(runtime: Runtime, *, ready: asyncio.Event, connected: Callable[[], bool]) -> None:
    """Waits until no container runs, and then a moment more to tell a coordinator, which can then move the replicas."""
    await ready.wait()
    while await _runs_containers(runtime):  # noqa: ASYNC110 (runtime events may be missed)
        await asyncio.sleep(_POLL_S)
    for _ in range(_CONNECT_POLLS):
        if connected():
            await asyncio.sleep(_REPORT_S)
            return
        await asyncio.sleep(_POLL_S)


async def _runs_containers(runtime: Runtime) -> bool:
    """Returns whether any container is running, or true if the runtime is unavailable."""
    try:
        sandboxes = await runtime.list()
    except Unavailable:
        return True
    return any(container.state is ContainerState.RUNNING for sandbox in sandboxes for container in sandbox.containers)
