"""Defines the subsystem for the replicas' logs: it rotates them, keeps them after a removal, and ships them."""

import contextlib
from typing import TYPE_CHECKING

from cloudless.agent import paths
from cloudless.agent.logs import push
from cloudless.agent.logs.archive import ArchiveSender
from cloudless.agent.logs.follower import LogFollower
from cloudless.agent.logs.last_lines import LastLinesReporter
from cloudless.agent.logs.recorder import LogRecorder
from cloudless.agent.logs.retention import RetainedLogs
from cloudless.agent.logs.watcher import LogWatcher
from cloudless.agent.state.status import PacedReader
from cloudless.agent.subsystems.subsystem import Job
from cloudless.core.spec import all_containers
from cloudless.errors import CloudlessError

if TYPE_CHECKING:
    from cloudless.agent.subsystems.node import Node


class Logs:
    def __init__(self, node: Node) -> None:
        """Builds the log watcher, follower, recorder, last-lines reporter and archive sender."""
        config, calls = node.config, node.calls
        self._node = node
        self.watcher = LogWatcher(max_bytes=config.runtime.log_max_bytes)
        self._follower = LogFollower(
            config.data_dir / paths.LOG_BUFFER_DIRECTORY,
            self.watcher,
            node.clock,
            log_path=node.router.log_path,
            rebooted=lambda: node.lease_tracker.rebooted,
            rate_bytes=config.log_shipping.rate_bytes,
            buffer_bytes=config.log_shipping.buffer_bytes,
        )
        kept = RetainedLogs(
            config.data_dir / paths.KEPT_LOGS_DIRECTORY,
            bytes_max=config.runtime.log_kept_bytes,
            hours=config.runtime.log_kept_hours,
        )
        self.recorder = LogRecorder(node.router, kept, self._follower)
        self.last_lines = LastLinesReporter(
            self._follower, save=lambda lines: calls.connection().save_last_lines(lines)
        )
        self.archive = ArchiveSender(self._follower, lambda request: calls.connection().append_logs(request))
        if node.archives_logs is not None:
            self.archive.learn(node.archives_logs)

    def failing_pushes(self) -> tuple[str, ...]:
        return push.failing(self._follower.outboxes)

    def jobs(self) -> list[Job]:
        """Returns the jobs that rotate, prune, follow, push and archive logs, and report last lines."""
        node = self._node
        return [
            self.watcher.run,
            self.recorder.prune,
            lambda: push.run(self._follower, push.pushers(node.config.log_shipping, node.name)),
            self.archive.run,
            lambda: self._follower.run(node.supervisor.running),
            lambda: self.last_lines.run(node.supervisor),
            self._watch_replicas,
        ]

    async def _watch_replicas(self) -> None:
        """Tells the watcher which logs the replicas have. Runs until cancelled."""
        supervisor, log_path = self._node.supervisor, self._node.router.log_path
        reader, version = PacedReader(supervisor.reports), -1
        while True:
            await reader.wait_beyond(version)
            version = supervisor.reports.version
            logs = []
            for replica_id, assignment in supervisor.running().items():
                with contextlib.suppress(CloudlessError):  # the replica has no sandbox yet
                    logs += [log_path(replica_id, container.name) for container in all_containers(assignment.spec)]
            self.watcher.watch(logs)
