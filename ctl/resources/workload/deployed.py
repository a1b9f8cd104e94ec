"""The deployed resources, as `cloudless.deployed` reads them."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any

from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.client.client import gather
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.deployed.compose_projects import check_projects
from cloudless.deployed.compose_routes import former_routes
from cloudless.errors import CloudlessError, NotFound
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.manifest import Parsed


class DeployedResources:
    def __init__(self, app: App) -> None:
        self._app = app

    def listed(self, kind: str, keys: Iterable[tuple[str, str]], label: str) -> Iterator[Any]:
        spaces = sorted({namespace for namespace, _ in keys})
        if not spaces:
            return
        resource = WORKLOAD if kind == "Workload" else resources.load(registered(kind))
        asked = [partial(resource.items, self._app, Query(namespace, selector=label)) for namespace in spaces]
        for answer in gather(asked):
            if isinstance(answer, CloudlessError):
                raise answer
            yield from answer[0]

    def note(self, text: str) -> None:
        self._app.note(text)

    def check_owners(self, read: Parsed, *, consequence: str, deleting: bool = False, take_over: bool = False) -> None:
        """Raises Conflict."""
        check_projects(
            self,
            read.documents,
            consequence=consequence,
            deleting=deleting,
            take_over=take_over,
            are_two_directories=_are_two_directories,
        )

    def remove(self, config_maps: list[tuple[str, str]]) -> None:
        for namespace, name in config_maps:
            delete = resources.load(registered("ConfigMap")).delete
            assert delete is not None
            with suppress(NotFound):
                delete(self._app, namespace, name, False)

    def remove_former_routes(self, read: Parsed) -> None:
        for kind, namespace, name in former_routes(self, read):
            delete = resources.load(registered(kind)).delete
            assert delete is not None
            with suppress(NotFound):
                delete(self._app, namespace, name, False)
                self.note(f"note: {kind.lower()}/{name} is deleted, because no label states its route any more")


def _are_two_directories(one: str, other: str) -> bool:
    try:
        return not os.path.samefile(one, other)
    except (OSError, ValueError):
        return False
