"""Restores and saves the checkpoint directories of job steps. One that stays empty causes no call and no import."""

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import structlog

from cloudless.agent.runtime.step_variables import CHECKPOINT
from cloudless.agent.runtime_api import Runtime, Sandbox
from cloudless.batch.core import artifacts
from cloudless.core.spec import StepAttempt
from cloudless.errors import CloudlessError, FailedPrecondition

if TYPE_CHECKING:
    from cloudless.agent.steps.checkpoint import Checkpoint

log = structlog.get_logger(__name__)

PERIOD_S: Final = 30.0
_UNWANTED: Final = ("StepNotAssigned", "AttemptEnded")  # the attempt is over


@dataclass(eq=False)
class _Saving:
    """Holds the state of one replica's checkpoint between saves."""

    checkpoint: Checkpoint
    root: int
    unnamed: str = ""  # stored, but not yet known to the coordinators
    lock: asyncio.Lock = field(default_factory=asyncio.Lock)


class JobCheckpoints:
    """Tracks the checkpoints of a node's job steps. Event loop only. `call` calls a method of ArtifactService."""

    def __init__(self, runtime: Runtime, call: Callable[[str, Any], Awaitable[Any]]) -> None:
        self._runtime, self._call = runtime, call
        self._saving: dict[str, _Saving] = {}

    async def restore(self, sandbox: Sandbox, step: StepAttempt, tell: Callable[[str, str], None]) -> None:
        """Restores an earlier attempt's checkpoint. Call it before the first container starts. Idempotent. Raises
        CloudlessError; a retry may succeed."""
        if step.attempt <= 1:
            return
        directory = (await self._runtime.step_directory(sandbox)).path
        if await asyncio.to_thread(os.path.lexists, directory / CHECKPOINT):
            return
        from cloudless.api.v1.artifact_pb2 import GetStepCheckpointRequest

        try:
            found = await self._call("GetStepCheckpoint", GetStepCheckpointRequest(replica_id=sandbox.replica_id))
            if found.checkpoint:
                tell("FetchingFiles", "reading the checkpoint of an earlier attempt")
                with contextlib.ExitStack() as stack:
                    stack.callback(os.close, root := _opened(directory))
                    await self._checkpoint(sandbox.replica_id, root).restore(found.checkpoint)
        except OSError as error:
            what = f"cannot write the step's checkpoint: {error.strerror}"
            raise FailedPrecondition(what, reason="StepInputUnavailable") from None
        except CloudlessError as error:
            if error.reason not in _UNWANTED:
                raise

    async def keep_saving(self, sandbox: Sandbox, step: StepAttempt, paused: asyncio.Event) -> None:
        """Saves periodically, and whenever `paused` is set. Runs until cancelled."""
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(PERIOD_S):
                    await paused.wait()
            paused.clear()
            await self.save(sandbox, step)

    async def save(self, sandbox: Sandbox, step: StepAttempt) -> str:
        """Stores the step's checkpoint, and waits out an outage. Returns why it could not be stored, or ""."""
        replica_id = sandbox.replica_id
        try:
            if (saving := self._saving.get(replica_id)) is None:
                directory = (await self._runtime.step_directory(sandbox)).path
                if await asyncio.to_thread(_is_empty, directory / CHECKPOINT):
                    return ""
                if (saving := self._saving.get(replica_id)) is None:
                    root = _opened(directory)
                    saving = self._saving[replica_id] = _Saving(self._checkpoint(replica_id, root), root)
            async with saving.lock:
                await self._save(replica_id, step, saving)
                return saving.checkpoint.problem
        except (CloudlessError, OSError) as error:
            log.warning("step.checkpoint_not_saved", replica=replica_id, cause=str(error))
            return "" if isinstance(error, CloudlessError) and error.reason in _UNWANTED else str(error)

    async def _save(self, replica_id: str, step: StepAttempt, saving: _Saving) -> None:
        """Uploads a step's checkpoint, and registers it with the coordinator, retrying while it can."""
        from cloudless.api.v1.artifact_pb2 import SaveStepCheckpointRequest

        group = artifacts.step_group(step.run, step.token, step.key)
        saving.unnamed = await saving.checkpoint.save(group) or saving.unnamed
        while saving.unnamed:
            try:
                await self._call(
                    "SaveStepCheckpoint", SaveStepCheckpointRequest(replica_id=replica_id, checkpoint=saving.unnamed)
                )
                saving.unnamed = ""
            except CloudlessError as error:
                if not error.retryable:
                    raise
                await asyncio.sleep(1)

    async def forget(self, replica_id: str) -> None:
        """Closes a replica's checkpoint directory. Call it once its saves have been cancelled."""
        if (saving := self._saving.pop(replica_id, None)) is not None:
            async with saving.lock:
                os.close(saving.root)

    def _checkpoint(self, replica_id: str, root: int) -> Checkpoint:
        """Returns a new checkpoint handle for the replica's directory, without transferring data."""
        from cloudless.agent.steps.artifacts import Artifacts
        from cloudless.agent.steps.checkpoint import Checkpoint

        store = Artifacts(replica_id, partial(self._call, "UseReplicaArtifact"), final=(*_UNWANTED, artifacts.NO_ROOM))
        return Checkpoint(store, root, (CHECKPOINT,))


def _opened(directory: Path) -> int:
    return os.open(directory, os.O_RDONLY | os.O_DIRECTORY)


def _is_empty(path: Path) -> bool:
    """Returns whether the directory is empty or missing; a symlink raises OSError."""
    try:
        directory = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW)
    except FileNotFoundError:
        return True
    try:
        return not os.listdir(directory)
    finally:
        os.close(directory)
