"""The deployed resources, as `cloudless.deployed` reads them."""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.client._workload_status import is_stopped
from cloudless.core.syntax.labels import COMPOSE_DIRECTORY, COMPOSE_SERVICE
from cloudless.ctl import resources
from cloudless.ctl.app import App
from cloudless.ctl.client.client import gather_all
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.workload.resource import WORKLOAD
from cloudless.deployed import compose_apps
from cloudless.deployed.compose_projects import check_projects
from cloudless.deployed.compose_routes import former_routes
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.manifest import Parsed
    from cloudless.manifest.compose_model import ComposeModel

_REPLACED: Final = "compose.cloudless.dev/replaced"  # an annotation that no stored spec has


@dataclass(frozen=True)
class DeployedResources:
    _app: App

    def listed(self, kind: str, keys: Iterable[tuple[str, str]], label: str) -> Iterator[Any]:
        spaces = sorted({namespace for namespace, _ in keys})
        if not spaces:
            return
        resource = WORKLOAD if kind == "Workload" else resources.load(registered(kind))
        asked = [partial(resource.items, self._app, Query(namespace, selector=label)) for namespace in spaces]
        for items, _ in gather_all(asked):
            yield from items

    def note(self, text: str) -> None:
        self._app.note(text)

    def check_owners(self, read: Parsed, *, consequence: str, deleting: bool = False, take_over: bool = False) -> None:
        """Raises Conflict."""
        for model in read.projects:
            if model.is_app and not take_over:
                self.check_directory(model)
        check_projects(
            self,
            read.documents,
            consequence=consequence,
            deleting=deleting,
            take_over=take_over,
            are_two_directories=_are_two_directories,
        )

    def app_names(self, model: ComposeModel, *, adopting: bool = False) -> dict[str, str] | None:
        """`Workstation.app_names`. With `adopting`, a project that is no app becomes one. Raises Conflict."""
        namespace = self._app.namespace
        found = compose_apps.find_app(self, namespace, model.name)
        if not adopting and not compose_apps.is_app_of(found, model.name):
            return None
        compose_apps.check_app(found, model.name)
        return compose_apps.adopted_names(self, namespace, model, found)

    def check_directory(self, model: ComposeModel) -> None:
        """Raises Conflict."""
        compose_apps.check_directory(self, self._app.namespace, model, _are_two_directories)

    def note_orphans(self, read: Parsed) -> None:
        for model in read.projects:
            workloads = compose_apps.of_project(self, "Workload", self._app.namespace, model.name)
            for each in compose_apps.orphans(workloads, model):
                recorded, name = each.metadata.annotations.get(COMPOSE_DIRECTORY), each.metadata.name
                if model.is_named or not (recorded and _are_two_directories(recorded, str(model.directory))):
                    remedy = f"cloudlessctl -n {self._app.namespace} delete workload/{name} service/{name}"
                    self.note(compose_apps.orphan_warning(each, remedy))

    def note_idle(self, outcomes: Iterable[Any]) -> None:
        """`apply` starts nothing that was stopped or has exited, because a script that repeats it must not repeat a
        migration or undo a stop."""
        changes = {(each.namespace, each.name): each.changed for each in outcomes if not each.error_code}
        old = [key for key, changed in changes.items() if changed != "created"]
        for workload in self.listed("Workload", old, COMPOSE_SERVICE) if old else ():
            key, status = (workload.metadata.namespace, workload.metadata.name), workload.status
            has_exited = changes.get(key) == "unchanged" and (status.completed or status.failed)
            if key in changes and (is_stopped(workload) or has_exited):
                state = "is stopped" if is_stopped(workload) else f"has exited with status {status.exit_code}"
                state = "has failed" if has_exited and status.failed and not status.exit_code else state
                self.note(f"note: workload/{key[1]} {state}; to start it, run `cloudlessctl compose start`")

    def refuse_erasure(self, read: Parsed, *, consequence: str) -> None:
        """Raises FailedPrecondition (DataAtStake) if deleting the Compose services of `read` erases protected data."""
        keys = {each.key for each in read.manifests if COMPOSE_SERVICE in each.metadata.labels}
        self.refuse_deletion(keys, consequence=consequence)

    def refuse_deletion(self, keys: set[tuple[str, str]], *, consequence: str) -> None:
        """A deletion has no dry run, so this tries an update that ends the same replicas."""
        requests = []
        for there in self.listed("Workload", keys, COMPOSE_SERVICE):
            if (there.metadata.namespace, there.metadata.name) in keys:
                request = control_pb2.ApplyWorkloadsRequest(dry_run=True)
                update = request.workloads.add(metadata=there.metadata, spec=there.spec)
                update.spec.replica_annotations[_REPLACED] = "true"
                requests.append(request)
        call = partial(rpc.ApplyWorkloads, self._app.client)
        refused = [each for one in requests for each in call(one).outcomes if each.error_reason == "DataAtStake"]
        if refused:
            message = "; ".join(f"workload/{each.name}: {each.error_message}" for each in refused)
            raise FailedPrecondition(message + consequence, reason="DataAtStake", remedy=refused[0].error_remedy)

    def remove(self, config_maps: list[tuple[str, str]]) -> None:
        for namespace, name in config_maps:
            with suppress(NotFound):
                self._delete("ConfigMap", namespace, name)

    def remove_former_routes(self, read: Parsed) -> None:
        for kind, namespace, name in former_routes(self, read):
            with suppress(NotFound):
                self._delete(kind, namespace, name)
                self.note(f"note: {kind.lower()}/{name} is deleted, because no label defines its route any more")

    def _delete(self, kind: str, namespace: str, name: str) -> None:
        stub = resources.load(registered(kind)).stub
        assert stub is not None
        stub.delete(self._app, namespace, name)


def _are_two_directories(one: str, other: str) -> bool:
    try:
        return not os.path.samefile(one, other)
    except (OSError, ValueError):
        return False
