"""The golden log of apps."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.definitions.state import DeleteApp, PutApp
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.fsm.registry import Batch
from cloudless.coordinator.workloads.config_maps.state import DeleteConfigMap, PutConfigMap
from cloudless.core.spec import Metadata
from cloudless.resources.app.git import AppCommit
from cloudless.resources.app.model import AppMember, AppRevision


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, shop = "user/alice", Metadata("shop", "team")
    first = AppRevision(
        1,
        cause="compose up",
        source_type="compose",
        origin="/srv/shop",
        content_secret="app.shop.1.0a1b2c",  # noqa: S106
        members=(AppMember("ConfigMap", "site", stored=True),),
        images={"nginx:1": "sha256:" + "0" * 64},
        commit=AppCommit("c" * 40, "Add the site", "alice"),
        content_digest="0a1b2c",
    )
    site = PutConfigMap(Metadata("site", "team"))
    yield alice, Batch.of([PutApp(shop, expected_revision=0), site, AddAppRevision("team", "shop", first)])
    yield alice, Batch.of([DeleteConfigMap("team", "site"), AddAppRevision("team", "shop", first)])  # rejected whole
    yield alice, AddAppRevision("team", "shop", AppRevision(2, cause="rollback to 1"))
    yield alice, PutApp(Metadata("shop", "team", {"tier": "web"}))
    yield alice, DeleteApp("team", "shop")
