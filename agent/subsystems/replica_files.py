"""Defines the subsystem that updates the mounted files of running replicas, and enforces storage limits."""

from typing import TYPE_CHECKING

from cloudless.agent.subsystems.subsystem import Job
from cloudless.agent.supervisor.config_watch import follow_config
from cloudless.agent.supervisor.storage_limits import StorageWatch

if TYPE_CHECKING:
    from cloudless.agent.subsystems.node import Node


class ReplicaFiles:
    def __init__(self, node: Node) -> None:
        self._supervisor, self._router = node.supervisor, node.router

    def jobs(self) -> list[Job]:
        supervisor, router = self._supervisor, self._router
        return [
            StorageWatch(supervisor, router).run,
            lambda: follow_config(supervisor.running, router, until_occupied=supervisor.until_occupied),
        ]
