"""The subsystem for the steps of workflows and the items of batches."""

from __future__ import annotations

from typing import TYPE_CHECKING

from cloudless.agent.steps.reporter import StepReporter
from cloudless.agent.steps.warm import WarmReplicas
from cloudless.agent.subsystems.subsystem import Job
from cloudless.agent.supervisor.eviction import EVICTED

if TYPE_CHECKING:
    from cloudless.agent.subsystems.node import Node


class Steps:
    def __init__(self, node: Node) -> None:
        calls = node.calls
        self._supervisor = node.supervisor
        self.reporter = StepReporter(
            node.router,
            call=lambda method, request: calls.connection().step_job(method, request),
            call_artifacts=lambda method, request: calls.connection().batch("Artifact", method, request),
            secret_of=lambda key_id: calls.connection().bucket_secret(key_id),
            gateway=node.storage.endpoint,
        )
        self.warm = WarmReplicas(
            node.router,
            call=lambda service, method, request: calls.connection().batch(service, method, request),
            lent=lambda: node.device.known.capacity,
            on_done=node.contribution.count_item,
            read_object=self.reporter.read_object,
            gauges=lambda: node.pressure,
            evict=lambda replica_id, cause: node.supervisor.evict(replica_id, EVICTED, cause),
        )

    def jobs(self) -> list[Job]:
        return [lambda: self.reporter.run(self._supervisor), lambda: self.warm.run(self._supervisor)]
