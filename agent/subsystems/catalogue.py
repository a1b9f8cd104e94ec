"""Declares the agent's subsystems: what each needs, and when the node uses it. It imports none of their code."""

import asyncio
import contextlib
import importlib
import json
import os
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import structlog

from cloudless.agent import paths
from cloudless.agent.runtime.parent_cgroup import ParentCgroup
from cloudless.agent.subsystems.subsystem import Job, Need, Subsystem
from cloudless.core.model import Feature
from cloudless.findings import ANDROID, AWAITED_RUNTIME, SUBSYSTEM_PREFIX
from cloudless.host.files import write_private

if TYPE_CHECKING:
    from cloudless.agent.subsystems.channels import Channels
    from cloudless.agent.subsystems.limits import CpuPriority, Limits
    from cloudless.agent.subsystems.logs import Logs
    from cloudless.agent.subsystems.node import Node
    from cloudless.agent.subsystems.steps import Steps
    from cloudless.agent.subsystems.upgrades import Releases
    from cloudless.agent.subsystems.volumes import SnapshotTasks, VolumeFiles

log = structlog.get_logger(__name__)


@dataclass(frozen=True)
class _Jobs:
    """Describes a subsystem that only runs jobs, because the core already holds its light parts."""

    jobs: Callable[[], Iterable[Job]]


class Subsystems:
    """Holds the subsystems of one node. Their jobs start in the order of `all`."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self.all: list[Subsystem[Any]] = []
        self._waiting = ""
        declare = self._declare

        self.volumes: Subsystem[VolumeFiles] = declare("volumes", "volumes:VolumeFiles", until_used=_never)
        self.snapshots: Subsystem[SnapshotTasks] = declare(
            "snapshots", "volumes:SnapshotTasks", until_used=self._until_volumes
        )
        self.steps: Subsystem[Steps] = declare("steps", "steps:Steps", until_used=self._until_replica)
        self.logs: Subsystem[Logs] = declare("logs", "logs:Logs", until_used=self._until_logs)
        self.channels: Subsystem[Channels] = declare("channels", "channels:Channels", until_used=_never)
        self.limits: Subsystem[Limits] = declare("limits", "limits:Limits", needs=[self._why_no_cgroup_limits])
        self.cpu_priority: Subsystem[CpuPriority] = declare("cpu-priority", "limits:CpuPriority")
        self.releases: Subsystem[Releases] = declare("upgrades", "upgrades:Releases")
        declare("replica-files", "replica_files:ReplicaFiles", until_used=self._until_replica)
        declare("keep-awake", "keep_awake:KeepAwake")
        self._declare_jobs("discovery", lambda: [lambda: node.discovery.run(node.session)])
        self._declare_jobs("recovery", lambda: [node.recovery_server.run])
        self._declare_jobs("offline-boot", lambda: [lambda: node.keeper.run(node.device.refresh)])
        self._declare_jobs("device", node.device_jobs)
        self._declare_jobs("pressure", lambda: [node.pressure.run, node.cache_upkeep.run])
        self._declare_jobs("usage-history", node.usage_jobs)
        self._declare_jobs("network", node.network_jobs)
        self._declare_jobs("storage", lambda: [lambda: node.storage.run(node.storage_facts)])
        self._declare_jobs("ingress", lambda: [node.run_ingress])
        self._declare_jobs("access", lambda: [node.run_access])

    def probe(self) -> None:
        """Checks what each subsystem needs. Call it before the node first describes itself."""
        for subsystem in self.all:
            subsystem.probe()
        self.save()

    def note_waiting(self, cause: str) -> None:
        """Records why the agent waits for a runtime. It has no session meanwhile, so only its device can show that."""
        if cause != self._waiting:
            self._waiting = cause
            self.save()

    def save(self) -> None:
        """Records the subsystems that are off, for `cloudless-agent doctor`."""
        reasons = {feature.name: feature.detail for feature in self.features()}
        if self._waiting:
            reasons[AWAITED_RUNTIME] = self._waiting
        file = self._node.config.data_dir / paths.SUBSYSTEMS_FILE
        with contextlib.suppress(OSError):  # the disk may be full, and `describe node` still shows them
            if reasons:
                write_private(file, json.dumps(reasons).encode())
            else:
                file.unlink(missing_ok=True)

    def features(self) -> list[Feature]:
        """Lists the subsystems that are off, each with its reason, for the node's description."""
        off = (subsystem for subsystem in self.all if subsystem.why_off)
        return [Feature(SUBSYSTEM_PREFIX + subsystem.name, False, subsystem.why_off) for subsystem in off]

    def _declare(
        self, name: str, part: str, *, needs: Sequence[Need] = (), until_used: Job | None = None
    ) -> Subsystem[Any]:
        """Registers a subsystem. `part` is MODULE:CLASS in this package; the class is called with the node."""
        module, _, class_name = part.partition(":")

        def load() -> Any:
            return getattr(importlib.import_module(f"{__package__}.{module}"), class_name)(self._node)

        self.all.append(
            Subsystem(name, load, changed=self._node.subsystems_changed, needs=needs, until_used=until_used)
        )
        return self.all[-1]

    def _declare_jobs(self, name: str, jobs: Callable[[], Iterable[Job]]) -> None:
        self.all.append(Subsystem(name, lambda: _Jobs(jobs), changed=self._node.subsystems_changed))

    def _why_no_cgroup_limits(self) -> str:
        """Returns and logs why cgroup limits cannot be set on this node, or returns "" if they can."""
        if cause := ParentCgroup(self._node.config.runtime.cgroup_prefix).why_no_limits():
            log.warning("node.not_limited", cause=cause)
        return f"{ANDROID} cgroups" if cause and self._node.conditions.is_phone else cause

    async def _until_replica(self) -> None:
        """Waits until the supervisor has recorded its first replica report."""
        await self._node.supervisor.reports.wait_beyond(0)

    async def _until_volumes(self) -> None:
        """Waits until the node has a volume task or stored volumes."""
        volumes = self._node.supervisor.volumes
        while not (volumes.tasks or has_entries(self._node.config.data_dir / paths.VOLUMES_DIRECTORY)):
            await volumes.changed()

    async def _until_logs(self) -> None:
        """Waits for the first replica, unless logs are pushed or earlier replicas have left some behind."""
        config = self._node.config
        is_pushing = config.log_shipping.loki_url or config.log_shipping.otlp_url
        directories = (config.data_dir / name for name in (paths.LOG_BUFFER_DIRECTORY, paths.KEPT_LOGS_DIRECTORY))
        if not is_pushing and not any(map(has_entries, directories)):
            await self._until_replica()


def has_entries(directory: Path) -> bool:
    """Returns whether the directory has anything in it. One that cannot be read may have."""
    try:
        return bool(os.listdir(directory))
    except FileNotFoundError:
        return False
    except OSError:
        return True


async def _never() -> None:
    """Waits forever, which leaves it to the first caller to load the subsystem."""
    await asyncio.Event().wait()
