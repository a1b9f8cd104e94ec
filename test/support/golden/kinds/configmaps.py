"""The golden log of config maps."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.workloads.config_maps.state import DeleteConfigMap, PutConfigMap
from cloudless.core.spec import Metadata
from cloudless.resources.configmap.model import ConfigMapSpec


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    alice, name = "user/alice", Metadata("web.conf", "team")
    first = ConfigMapSpec({"mode": "fast", "app.ini": "workers = 4\n"}, {"logo": "AAEC"})
    final = ConfigMapSpec({"mode": "safe"}, immutable=True)
    yield alice, PutConfigMap(name, first, 0)
    yield alice, PutConfigMap(name, first, 0)  # rejected: it exists
    yield alice, PutConfigMap(name, first)  # unchanged
    yield alice, PutConfigMap(name, final)
    yield alice, PutConfigMap(name, first)  # rejected: it is immutable
    yield alice, PutConfigMap(Metadata("web.conf", "team", {"app": "web"}), final)  # its labels may change
    yield alice, PutConfigMap(Metadata("empty", "team"), ConfigMapSpec())
    yield alice, DeleteConfigMap("team", "web.conf")
    yield alice, DeleteConfigMap("team", "web.conf")  # rejected: it is gone
