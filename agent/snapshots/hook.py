"""Runs a volume's snapshot hook in a replica that uses the volume."""

import asyncio
import contextlib
from collections.abc import Iterable
from typing import Final

from cloudless.agent.core.model import ReplicaState, Stage
from cloudless.agent.runtime_api import ExecRequest, Runtime
from cloudless.core.storage.volume_tasks import SnapshotHook
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.observe.replica_text import OutputTail, ReplicaMask

TIMEOUT_MS: Final = 60_000  # the default, if the hook sets no timeout
_OUTPUT_LENGTH_MAX: Final = 300


def place(hook: SnapshotHook, uid: str, replicas: Iterable[ReplicaState]) -> tuple[str, str] | None:
    """Returns the replica id and container for the hook, or None if nothing runs, so that the volume is at rest. Raises
    FailedPrecondition."""
    names: set[str] = set()
    for state in sorted(replicas, key=lambda replica: replica.replica_id):
        if state.assignment is not None and any(held.uid == uid for held in state.assignment.volumes):
            container = hook.container or state.assignment.spec.containers[0].name
            names |= {track.name for track in state.containers} | {""}
            if any(track.name == container and track.stage is Stage.RUNNING for track in state.containers):
                return state.replica_id, container
    if names and hook.container not in names:
        raise _failed(f"no replica of the volume has a container named {hook.container}")
    return None


async def run(hook: SnapshotHook, runtime: Runtime, mask: ReplicaMask, *, replica_id: str, container: str) -> None:
    """Runs the hook's command in the container, and waits for it. Raises FailedPrecondition (HookFailed)."""
    timeout_ms, output = hook.timeout_ms or TIMEOUT_MS, OutputTail(mask)
    try:
        async with contextlib.AsyncExitStack() as stack, asyncio.timeout(timeout_ms / 1000):
            session = await runtime.exec(ExecRequest(replica_id, container, hook.command, kill_descendants=True))
            stack.push_async_callback(session.close)

            async def read() -> None:
                """Collects the hook's output until it ends."""
                with contextlib.suppress(CloudlessError):
                    async for _, data in session.output():
                        output.add(data)

            reading = asyncio.ensure_future(read())
            stack.callback(reading.cancel)
            if (code := await session.wait()) != 0:
                await asyncio.wait([reading], timeout=1)  # a child may keep the output open
    except TimeoutError:
        raise _failed(f"it did not finish within {timeout_ms} ms in replica {replica_id}") from None
    except CloudlessError as error:
        raise _failed(mask.message(error.message)) from None
    if code != 0:
        words = output.line(_OUTPUT_LENGTH_MAX)
        raise _failed(f"exit status {code} in replica {replica_id}" + (f": {words}" if words else ""))


def _failed(cause: str) -> FailedPrecondition:
    return FailedPrecondition(
        f"the snapshot hook failed: {cause}", reason="HookFailed", remedy="fix spec.snapshots.hook"
    )
