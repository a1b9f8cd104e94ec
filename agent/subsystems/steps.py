"""Defines the subsystem for the steps of workflows and the items of batches."""

from typing import TYPE_CHECKING

from cloudless.agent.steps.reporter import StepReporter
from cloudless.agent.steps.warm import WarmReplicas
from cloudless.agent.subsystems.subsystem import Job
from cloudless.agent.supervisor.eviction import EVICTED

if TYPE_CHECKING:
    from cloudless.agent.steps.batches.transfers import Sharing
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
            sharing=lambda: _sharing(node),
        )

    def jobs(self) -> list[Job]:
        return [lambda: self.reporter.run(self._supervisor), lambda: self.warm.run(self._supervisor)]


def _sharing(node: Node) -> Sharing:
    """Builds the settings for sharing batch files with peers, under the same conditions as images."""
    from cloudless.agent.channels.image_blobs import why_not_serving  # only a node with a batch needs these
    from cloudless.agent.steps.batches.transfers import Sharing

    def may_serve() -> bool:
        return not why_not_serving(
            neighbours=node.config.registries.neighbours,
            metered=node.conditions.metered,
            power_source=node.conditions.power.source,
            verdict=node.owner.verdict,
        )

    return Sharing(node.name, node.cache_upkeep.cache, lambda: node.device.known.addresses, may_serve)
