"""Defines the subsystem that receives releases and reports the state of an upgrade."""

from typing import TYPE_CHECKING

from cloudless.agent.subsystems.subsystem import Job
from cloudless.agent.upgrade.upgrades import Upgrades
from cloudless.release.installation import AGENT
from cloudless.release.staging import Staging

if TYPE_CHECKING:
    from cloudless.agent.subsystems.node import Node


class Releases:
    def __init__(self, node: Node) -> None:
        self._node = node
        self.upgrades = Upgrades(
            Staging(AGENT),
            owner_allows=lambda: node.owner.terms is not None and node.owner.terms.allow_upgrades,
            report=node.device.take_release,
        )

    def jobs(self) -> list[Job]:
        node = self._node
        return [lambda: self.upgrades.run(adopted=node.supervisor.ready.is_set, connected=node.calls.is_connected)]
