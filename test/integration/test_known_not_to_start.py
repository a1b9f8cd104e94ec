"""Restarts and rollbacks avoid what is known not to start, on a coordinator in this process. The node runs nothing: the
test reports in its place."""

from __future__ import annotations

import pytest

from cloudless.coordinator.core.commands import ReportedReplica, ReportNetwork, ReportNode, ReportReplicas
from cloudless.coordinator.workloads.core.start_obstacles import Fetched
from cloudless.coordinator.workloads.core.waking import is_asleep
from cloudless.coordinator.workloads.sleep.fabric import ConnectedFabric
from cloudless.core.model import ContainerStatus, Feature, ReplicaPhase, ReplicaStatus
from cloudless.core.replacing import replace
from cloudless.resources.service import networks
from cloudless.testing.followed_app import following
from cloudless.testing.waiting import eventually

WEB = "name: shop\nservices:\n  web: {image: 'web:1', restart: always, %s}\n"
WITH_SECRET = WEB % "secrets: [token]" + "secrets: {token: {external: true}}\n"
READY = ReplicaStatus(ReplicaPhase.READY, containers=(ContainerStatus("web", "running", ready=True),))


def after_exit(phase, state, reason="", **more):
    container = ContainerStatus("web", state, reason, restart_count=1, last_reason="Error", last_exit_code=1, **more)
    return ReplicaStatus(phase, reason, containers=(container,), restart_count=1)


class Shop:
    def __init__(self, fabric):
        self.fabric, self.c, self.file = fabric, fabric.c, fabric.directory / "compose.yaml"

    @property
    def replicas(self):
        return self.c.state.replicas_of("default", "shop-web")

    async def compose(self, *words, code=0):
        return await self.fabric.ctl("compose", "-f", str(self.file), *words, code=code)

    async def up(self, text, status=READY):
        """Returns once a replica of the newest generation has this status."""
        self.file.write_text(text)
        await self.compose("up", "-d")
        generation = self.c.state.workloads["default", "shop-web"].generation

        def reportable():
            return [each for each in self.replicas if each.stopping or (each.node_id and each.generation == generation)]

        while True:
            found = await eventually(reportable, what="a replica to start or to stop")
            reports = tuple(ReportedReplica(each.id, status, gone=each.stopping) for each in found)
            await self.c.store.propose(ReportReplicas("n1", reports), actor="node/n1")
            if not all(each.stopping for each in found):
                return

    async def create_secret(self):
        (self.fabric.directory / "token").write_text("1")
        await self.fabric.ctl(
            "secret", "create", "generic", "token", f"--from-file=token={self.fabric.directory}/token"
        )


@pytest.fixture
async def shop(tmp_path, monkeypatch):
    async def fetched(*_, **__):
        return Fetched()

    monkeypatch.setattr("cloudless.ctl.commands.compose.started.wait", lambda *_, **__: None)
    monkeypatch.setattr("cloudless.coordinator.apps.updates.replaced_uploads.fetch_images", fetched)
    async with following(tmp_path, monkeypatch) as fabric:
        await fabric.add_node()
        device = fabric.c.state.nodes["n1"].device
        needed = (networks.FEATURE, "containerd.volume-files", "containerd.volume-from-image")
        device = replace(device, features=(*device.features, *(Feature(name, True) for name in needed)))
        for command in (ReportNode("n1", device=device), ReportNetwork("n1", "10.42.0.0/16", "10.42.1.0/24")):
            await fabric.c.store.propose(command, actor="node/n1")
        yield Shop(fabric)


@pytest.mark.parametrize("words", [("restart",), ("up", "-d", "--force-recreate")], ids=" ".join)
async def test_a_restart_stops_nothing_while_a_secret_is_missing(shop, words):
    await shop.create_secret()
    await shop.up(WITH_SECRET)
    await shop.fabric.ctl("delete", "secret", "token")
    said = await shop.compose(*words, code=1)
    assert "service web keeps running, because it could not start again: secret token does not exist" in said
    assert "stop it and then start it" in said
    assert [each.stopping for each in shop.replicas] == [False]
    await shop.create_secret()
    assert "service web restarted" in await shop.compose(*words)


@pytest.mark.parametrize(
    ("status", "target"),
    [
        (after_exit(ReplicaPhase.STARTING, "waiting", "Restarting"), 1),
        (after_exit(ReplicaPhase.READY, "running", ready=True), 2),
        (ReplicaStatus(ReplicaPhase.STARTING), 2),
        (READY, 2),
    ],
    ids=["crashing", "recovered", "starting", "ready"],
)
async def test_a_rollback_skips_a_revision_that_was_crashing_when_it_was_replaced(shop, status, target):
    await shop.up(WEB % "command: [a]")
    await shop.up(WEB % "command: [b]", status)
    await shop.up(WEB % "command: [c]", status)
    said = await shop.fabric.ctl("app", "rollback", "shop", "--no-wait")
    assert shop.fabric.app.current.returns_to == target
    assert ("revision 2 is skipped, because it has failed: workload shop-web" in said) == (target == 1)


async def test_an_idle_workload_stays_awake_while_a_secret_is_missing(shop, monkeypatch):
    async def idle_ms(*_):
        return 3_600_000

    def record():
        return shop.c.state.workloads["default", "shop-web"]

    monkeypatch.setattr(ConnectedFabric, "idle_ms", idle_ms)
    text = WITH_SECRET.replace("secrets: [", "expose: [80], x-cloudless: {sleepAfter: 1m}, secrets: [")
    await shop.create_secret()
    await shop.up(text, ReplicaStatus(ReplicaPhase.STARTING))
    await shop.fabric.ctl("delete", "secret", "token")
    await shop.up(text, replace(READY, address="10.42.1.2"))
    await eventually(record, lambda e: is_asleep(e) or (e.sleep and "token" in e.sleep.obstacle), what="the decision")
    assert not is_asleep(record())
    said = await shop.fabric.ctl("describe", "workload", "shop-web")
    assert "stays awake: shop-web could not start again: secret token does not exist" in said
    await shop.create_secret()
    await eventually(lambda: is_asleep(record()), what="its sleep")
    assert "is asleep, and could not wake" in await shop.fabric.ctl("delete", "secret", "token", code=1)
