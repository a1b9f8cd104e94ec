"""The fabric of the endurance test. Apart from the lifetimes, it has the product's defaults."""

from __future__ import annotations

import os
import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.dev.fabric import FIRST, AgentPlan, LocalFabric
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.changes.real import RealStage
from cloudless.testing.fixtures.registry import DebianRegistry

# A restart would hide a leak, so faults freeze this node's agent and the first coordinator instead of killing them.
LASTING_NODE: Final = "n1"
LEASE: Final = "3m"
SETTINGS: Final = {
    "identity-node-certificate-ttl": "10m",
    "identity-user-certificate-ttl": "15m",
    "identity-service-account-token-ttl": "5m",
    "backup-interval": "5m",
    "backup-keep": "2",
    "backup-default-protection": "true",
    # With the defaults, an hour would end before the log is first compacted.
    "store-snapshot-entries": "2000",
    "store-segment": "1Mi",
}
_FROZEN_LEADER_S: Final = 5
# The lifetime of an ingress's certificate is not a setting.
_COORDINATOR: Final = f"""#!{sys.executable}
from cloudless.coordinator.main import main
from cloudless.coordinator.network.ingress.issuance import controller
controller.FABRIC_TTL_MS = min(controller.FABRIC_TTL_MS, 10 * 60_000)
main()
"""


def programs(directory: Path) -> Path:
    """They are executed and not forked from the tests' server, so that their memory is their own."""
    directory.mkdir()
    for name in ("cloudless-agent", "cloudlessctl"):
        (directory / name).symlink_to(Path(sys.executable).with_name(name))
    (directory / "cloudless-coordinator").write_text(_COORDINATOR)
    (directory / "cloudless-coordinator").chmod(0o755)
    return directory


def plans(registry: DebianRegistry, *, https_port: int) -> list[AgentPlan]:
    settings = {"owner-disk": "16Gi", "device-class": "server", "registries-insecure": registry.url}
    edge = settings | {"ingress-https-listen": f"127.0.0.1:{https_port}"}
    labels = {INGRESS_LABEL: "true", GATEWAY_LABEL: "true"}
    return [
        AgentPlan(LASTING_NODE, 1, runtimes=("containerd",), settings=edge, labels=labels),
        AgentPlan("n2", 2, runtimes=("containerd",), settings=settings),
    ]


class EnduranceStage(RealStage):
    """`absent` is set while a node is away."""

    def __init__(
        self,
        fabric: LocalFabric,
        plans: list[AgentPlan],
        registry: DebianRegistry,
        namespace: str,
        absent: threading.Event,
    ) -> None:
        super().__init__(fabric, plans, registry, namespace)
        self._absent = absent

    @contextmanager
    def node_away(self, node: str) -> Iterator[None]:
        self._absent.set()
        try:
            with self._frozen(f"agent-{node}") if node == LASTING_NODE else super().node_away(node):
                yield
        finally:
            self._absent.clear()

    @contextmanager
    def leader_killed(self, *, after_s: float) -> Iterator[None]:
        if self._fabric.leader() != FIRST:
            with super().leader_killed(after_s=after_s):
                yield
            return

        def stall() -> None:
            with self._frozen(self._fabric.coordinator_process(FIRST)):
                self.pause(_FROZEN_LEADER_S)

        timer = threading.Timer(after_s, stall)
        timer.start()
        try:
            yield
        finally:
            timer.join()

    @contextmanager
    def _frozen(self, process: str) -> Iterator[None]:
        pid = self._fabric.pid(process)
        os.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(pid, signal.SIGCONT)
