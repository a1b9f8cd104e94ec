"""Gives the containers of a workflow step's replica their directory, their input and the variables that name them.

As in `bucket_variables`, the variables are a source of `envFrom`, added after the assignment was journaled.
"""

import asyncio
import contextlib
import os
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Final

from cloudless.agent.runtime import batch_shell
from cloudless.agent.runtime_api import Sandbox, StepDirectory
from cloudless.core.model import ConfigMapData
from cloudless.core.replacing import replace
from cloudless.core.spec import (
    Container,
    EnvReference,
    EnvSource,
    EphemeralVolume,
    Volume,
    VolumeMount,
    WorkloadSpec,
    all_containers,
)
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.host.files import write_atomic
from cloudless.workflow import step_jobs

MOUNT_PATH: Final = "/run/cloudless/step"  # in a container
# Stored directly in the step's directory, because the program could replace a subdirectory.
INPUT: Final = "cloudless-input.json"
OUTPUT: Final = "cloudless-output.json"
FILES: Final = "cloudless-files"
INPUT_FILES: Final = "cloudless-input-files"
CHECKPOINT: Final = "cloudless-checkpoint"
_SOURCE: Final = "=step"  # no config map can have this name

type ReadInput = Callable[[str], Awaitable[str]]
"""The JSON input of the step that a replica runs. Raises CloudlessError."""
type Download = Callable[[Sandbox, Callable[[str, str], None]], Awaitable[None]]
"""Writes a step's checkpoint, and the input and input files of one that has `downloads`, and tells its progress."""


async def no_input(replica_id: str) -> str:
    """Raises FailedPrecondition: it is the ReadInput of a runtime without step inputs."""
    raise FailedPrecondition("this runtime has no source of step inputs")


def has_directory(spec: WorkloadSpec) -> bool:
    """Returns whether the workload is a workflow step or a batch, which get a step directory."""
    return spec.step is not None or spec.batch is not None


def with_loop(sandbox: Sandbox, container: Container) -> Container:
    """Returns the container with the batch loop as its program, if it is the warm container of a batch."""
    is_warm = sandbox.spec.batch is not None and container.name == sandbox.spec.containers[0].name
    return batch_shell.with_loop(container) if is_warm else container


def with_source(sandbox: Sandbox, container: Container, *, mounted: bool) -> Container:
    """Returns the container with the step's variables in its `envFrom`. `mounted`: the replica runs images, so its
    directory is a volume, which is mounted too."""
    if not has_directory(sandbox.spec):
        return container
    mounts = (VolumeMount(step_jobs.VOLUME, MOUNT_PATH),) if mounted else ()
    source = EnvSource(config_map_ref=EnvReference(_SOURCE))
    return replace(container, env_from=(*container.env_from, source), volume_mounts=container.volume_mounts + mounts)


def with_volume(sandbox: Sandbox, *, mounted: bool) -> Sandbox:
    """Returns the sandbox with the step's volume, if it needs one. The volume gets the largest limit of the writable
    layers, or no limit if any container has none."""
    if not has_directory(sandbox.spec) or not mounted:
        return sandbox
    limits = [container.resources.limits.storage_bytes for container in all_containers(sandbox.spec)]
    volume = Volume(step_jobs.VOLUME, EphemeralVolume(size_limit_bytes=max(limits) if all(limits) else 0))
    return replace(sandbox, spec=replace(sandbox.spec, volumes=(*sandbox.spec.volumes, volume)))


async def prepared(sandbox: Sandbox, directory: StepDirectory, read_input: ReadInput) -> Sandbox:
    """Writes a step's input and directories, or a batch's pipes, and returns the sandbox with their variables.
    Idempotent; needs a coordinator only the first time. Raises FailedPrecondition (StepInputUnavailable)."""
    step = sandbox.spec.step
    if step is None:
        return await _prepared_for_batch(sandbox, directory)
    try:
        is_written_elsewhere = step.downloads or step_jobs.awaits_input(sandbox.spec)  # by `steps.reporter`
        if not is_written_elsewhere and not await asyncio.to_thread(os.path.lexists, directory.path / INPUT):
            text = await read_input(sandbox.replica_id) if step.has_input else "null"
            await asyncio.to_thread(write_atomic, directory.path / INPUT, text.encode(), mode=0o444)
        await asyncio.to_thread(_make_shared, directory.path / CHECKPOINT)
        if step.bucket:
            await asyncio.to_thread(_make_shared, directory.path / FILES)
    except (CloudlessError, OSError) as error:
        raise FailedPrecondition(f"cannot prepare the step's input: {error}", reason="StepInputUnavailable") from None
    variables = {
        "CLOUDLESS_INPUT": f"{directory.seen_at}/{INPUT}",
        "CLOUDLESS_OUTPUT": f"{directory.seen_at}/{OUTPUT}",
        "CLOUDLESS_CHECKPOINT": f"{directory.seen_at}/{CHECKPOINT}",
        "CLOUDLESS_STEP_KEY": step.key,
        "CLOUDLESS_RUN_ID": str(step.run),
        "CLOUDLESS_ATTEMPT": str(step.attempt),
    }
    if step.bucket:
        variables["CLOUDLESS_FILES"] = f"{directory.seen_at}/{FILES}"
        variables["CLOUDLESS_FILES_URL"] = f"s3://{step.bucket}/{step_jobs.files_prefix(step)}"
    if step.downloads:
        variables["CLOUDLESS_INPUT_FILES"] = f"{directory.seen_at}/{INPUT_FILES}"
    return replace(sandbox, config_maps=(*sandbox.config_maps, ConfigMapData(_SOURCE, variables)))


async def _prepared_for_batch(sandbox: Sandbox, directory: StepDirectory) -> Sandbox:
    """Creates the batch's pipes, and returns the sandbox with the variable for their directory."""
    try:
        await asyncio.to_thread(batch_shell.make_pipes, directory.path)
    except OSError as error:
        raise FailedPrecondition(f"cannot prepare the batch: {error}", reason="StepInputUnavailable") from None
    variables = ConfigMapData(_SOURCE, {batch_shell.DIRECTORY_VARIABLE: directory.seen_at})
    return replace(sandbox, config_maps=(*sandbox.config_maps, variables))


def _make_shared(path: Path) -> None:
    """Creates a world-writable directory. Follows no links, because another container of the replica may be running."""
    with contextlib.suppress(FileExistsError):
        path.mkdir()
    made = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC)
    try:
        os.fchmod(made, 0o777)
    finally:
        os.close(made)
