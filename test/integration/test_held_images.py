"""What a rollback needs, on a coordinator in this process: registry credentials, and images that no registry has."""

from __future__ import annotations

from contextlib import asynccontextmanager

import pytest

from cloudless.api.v1 import session_pb2 as pb
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.commands import ReportNode
from cloudless.coordinator.rpc.services.image import images
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.core.secret import REGISTRY, SecretRecord
from cloudless.testing.followed_app import following

OLD, NEW = (f"sha256:{digit * 64}" for digit in "12")
LOGIN = "x-cloudless: {registries: {ghcr.io: {username: bot, password: %s}}}\n"


@pytest.fixture
async def fabric(tmp_path, monkeypatch):
    monkeypatch.setattr("cloudless.ctl.commands.compose.started.wait", lambda *_, **__: None)
    async with following(tmp_path, monkeypatch) as found:
        yield found


async def up(fabric, image, more=""):
    (file := fabric.directory / "compose.yaml").write_text(
        f"name: shop\nservices: {{web: {{image: '{image}'}}}}\n{more}"
    )
    await fabric.ctl("compose", "-f", str(file), "up", "-d")


def passwords(fabric):
    records = (each for each in fabric.c.state.table(SecretRecord).values() if each.secret.type == REGISTRY)
    return [Envelope.of(fabric.c.coordinator.keyring).open(each)["password"] for each in records]


async def test_a_rollback_keeps_the_current_registry_password(fabric):
    await up(fabric, "ghcr.io/web:1", LOGIN % "revoked")
    await up(fabric, "ghcr.io/web:2", LOGIN % "rotated")
    said = await fabric.ctl("app", "rollback", "shop", "1", "--no-wait")
    assert (fabric.images(), passwords(fabric)) == ({"shop-web": "ghcr.io/web:1"}, [b"rotated"])
    assert "keeps its newer registry credentials" in said
    assert "credentials" not in await fabric.ctl("app", "rollback", "shop", "2", "--no-wait")


async def test_a_rollback_recreates_a_registry_secret_with_its_last_password(fabric):
    await up(fabric, "ghcr.io/web:1", LOGIN % "revoked")
    await up(fabric, "ghcr.io/web:2", LOGIN % "rotated")
    await fabric.ctl("compose", "-p", "shop", "down")
    await up(fabric, "web:3")
    assert passwords(fabric) == []
    await fabric.ctl("app", "rollback", "shop", "1", "--no-wait")
    assert passwords(fabric) == [b"rotated"]


class Node:
    """Answers the coordinator's channels. It imports `web:1`, and prunes as an agent of 0.2.0 does."""

    def __init__(self, stored, *, pulled=()):
        self.stored, self.pulled = stored, pulled

    async def open_channel(self, _, order):
        @asynccontextmanager
        async def channel():
            yield Channel(self.answer(order))

        return channel()

    def answer(self, order):
        found = dict(self.stored)
        match order.WhichOneof(order.DESCRIPTOR.oneofs[0].name):
            case "import_image":
                self.stored |= {f"web@{each}": each for each in found.values()} | (found := {"web:1": NEW})
            case "resolve_image":
                name = order.resolve_image.reference
                found = {name: found[name] if name in self.pulled else ""}
            case "prune_images":
                self.stored = {}
        return [pb.ChannelRequest(image={"reference": name, "digest": digest}) for name, digest in found.items()]


class Channel(list):
    async def send(self, _):
        """The archive is not read."""


async def with_node(fabric, monkeypatch, node, **device):
    async def frames(channel):
        for each in channel:
            yield each

    await fabric.add_node()
    device = replace(fabric.c.state.nodes["n1"].device, **device)
    await fabric.c.store.propose(ReportNode("n1", NodeState.READY, device=device), actor="test")
    monkeypatch.setattr(fabric.c.hub, "open_channel", node.open_channel)
    monkeypatch.setattr(images, "frames", frames)


@pytest.mark.parametrize(("used", "digest"), [("web:1", OLD), ("web:1", NEW), ("web:0", OLD)])
async def test_an_import_names_the_revisions_whose_image_it_replaces(fabric, monkeypatch, used, digest):
    await up(fabric, used)
    await up(fabric, "web:2")
    await with_node(fabric, monkeypatch, Node({"docker.io/library/web:1": digest}))
    (archive := fabric.directory / "web.tar").write_bytes(b"archive")
    said = await fabric.ctl("image", "import", str(archive))
    parts = ("warning: ", "revision 1 of app default/shop", f"stays as web@{OLD}")
    assert [each in said for each in parts] == [(used, digest) == ("web:1", OLD)] * 3, said


async def test_an_outdated_agent_prunes_nothing_unless_it_is_forced(fabric, monkeypatch):
    node = Node({"web:1": OLD, "unused:1": NEW})
    await with_node(fabric, monkeypatch, node, agent_version="0.2.0")
    assert "outdated" in await fabric.ctl("image", "prune", code=1)
    assert len(node.stored) == 2
    await fabric.ctl("image", "prune", "--force")
    assert node.stored == {}
