"""Lists the processes in a node's containers, for `compose top`."""

import asyncio
import contextlib
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.agent.runtime_api import Runtime
from cloudless.api.v1 import session_pb2 as pb
from cloudless.host import process_trees
from cloudless.observe.replica_text import ReplicaMask

_PROCESSES_MAX: Final = 1000  # of one container
_COMMAND_MAX: Final = 1000  # characters


async def listed(runtime: Runtime, masks: Mapping[str, ReplicaMask]) -> list[pb.ContainerUsage]:
    """Returns the processes in each running container of the replicas that have a mask. Raises as `Runtime.list`."""
    found = []
    for sandbox in (view for view in await runtime.list() if view.replica_id in masks):
        for view in (container for container in sandbox.containers if container.pid):
            processes = await asyncio.to_thread(list, _processes(view.pid, masks[sandbox.replica_id]))
            found.append(pb.ContainerUsage(replica_id=sandbox.replica_id, container=view.name, processes=processes))
    return found


def _processes(first_pid: int, mask: ReplicaMask) -> Iterator[pb.ContainerProcess]:
    import psutil

    for pid in process_trees.members(process_trees.container_roots(first_pid))[:_PROCESSES_MAX]:
        with contextlib.suppress(psutil.Error), (process := psutil.Process(pid)).oneshot():  # it may have ended
            times = process.cpu_times()
            command = " ".join(process.cmdline()) or f"[{process.name()}]"
            yield pb.ContainerProcess(
                pid=pid,
                parent_pid=process.ppid(),
                uid=process.uids().effective,
                started_at_ms=round(process.create_time() * 1000),
                cpu_ms=round((times.user + times.system) * 1000),
                terminal=process.terminal() or "",
                command=mask.words(command.encode(errors="replace").decode())[:_COMMAND_MAX],
            )
