"""Decodes a container's usage counters, for cgroup v1 and v2."""

import contextlib
from typing import Any

from cloudless.agent.runtime.containerd.api import cgroup1_metrics_pb2, cgroup2_metrics_pb2, tasks_pb2
from cloudless.agent.runtime.containerd.client import Client
from cloudless.agent.runtime.containerd.oci import cgroups
from cloudless.agent.runtime_api import ContainerStats
from cloudless.errors import FailedPrecondition, Internal

_VERSION_1 = "io.containerd.cgroups.v1.Metrics"
_VERSION_2 = "io.containerd.cgroups.v2.Metrics"


async def read(client: Client, container_id: str) -> ContainerStats:
    """Returns the container's current usage. Raises FailedPrecondition(reason="ContainerNotRunning") if the task is
    gone."""
    answer: Any = await client.call(client.tasks.Metrics, tasks_pb2.MetricsRequest(filters=[f"id=={container_id}"]))
    if not answer.metrics:
        raise FailedPrecondition(f"{container_id} is not running", reason="ContainerNotRunning")
    return decode(answer.metrics[0].data.type_url, answer.metrics[0].data.value)


def resident_bytes(cgroup: str) -> int:
    """Returns the sum of the resident sets of a cgroup's processes, which counts shared pages once for each process. It
    is the estimate of memory usage on a kernel without a memory controller, where containerd reports zero. Blocks."""
    import psutil

    total = 0
    for pid in cgroups.processes(cgroup):
        with contextlib.suppress(psutil.Error):  # the process has exited meanwhile
            total += psutil.Process(pid).memory_info().rss
    return total


def of_processes(first: int) -> ContainerStats:
    """Returns the usage of a container that has no cgroup: of its first process and that one's descendants. Blocks.
    Raises FailedPrecondition(reason="ContainerNotRunning")."""
    import psutil

    try:
        processes = [process := psutil.Process(first), *process.children(recursive=True)]
    except psutil.Error:
        raise FailedPrecondition("the container is not running", reason="ContainerNotRunning") from None
    cpu_s, memory_bytes, threads = 0.0, 0, 0
    for member in processes:
        with contextlib.suppress(psutil.Error), member.oneshot():  # the process has exited meanwhile
            cpu_s += sum(member.cpu_times()[:4])  # with the children that it has reaped
            memory_bytes += member.memory_info().rss
            threads += member.num_threads()
    return ContainerStats(cpu_usage_us=int(cpu_s * 1e6), memory_bytes=memory_bytes, pids=threads)


def decode(type_url: str, value: bytes) -> ContainerStats:
    """Decodes containerd's metrics. Memory usage excludes the inactive file cache, which can be reclaimed immediately.
    Raises Internal for an unknown metrics type."""
    name = type_url.rpartition("/")[2]
    if name == _VERSION_1:
        first = cgroup1_metrics_pb2.Metrics.FromString(value)
        return ContainerStats(
            cpu_usage_us=first.cpu.usage.total // 1000,
            memory_bytes=max(0, first.memory.usage.usage - first.memory.total_inactive_file),
            pids=first.pids.current,
        )
    if name == _VERSION_2:
        second = cgroup2_metrics_pb2.Metrics.FromString(value)
        return ContainerStats(
            cpu_usage_us=second.cpu.usage_usec,
            memory_bytes=max(0, second.memory.usage - second.memory.inactive_file),
            pids=second.pids.current,
        )
    raise Internal(f"containerd sent metrics of an unknown kind: {type_url}")
