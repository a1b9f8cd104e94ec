"""Wraps the calls that a deployment makes to a fabric. Every method blocks, and may raise CloudlessError."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.call import Call
from cloudless.api.methods import Request, Response, Unary
from cloudless.core.oldest_release import refuse_outdated_coordinators
from cloudless.core.syntax.labels import COMPOSE_CONTENT
from cloudless.deploy import compose_apps
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources import NAMESPACE, WORKLOAD, registered

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2
    from cloudless.manifest.compose_model import ComposeModel
    from cloudless.resources.document import Document

_PAGE_SIZE: Final = 1000


@dataclass(frozen=True, kw_only=True)
class Fabric:
    send: Callable[[Call], Any]  # thread-safe; it shows no findings, because a deployment reports those of the whole
    show: Callable[[str], None]
    namespace: str
    program: str  # the front end's name, for messages
    is_local: bool = True  # it runs on the machine that has the user's files

    def call(self, method: Unary[Request, Response], request: Request) -> Response:
        response: Response = self.send(method.call(request))
        return response

    def note(self, text: str) -> None:
        self.show(text)

    def listed(self, kind: str, keys: Iterable[tuple[str, str]], label: str) -> Iterator[Any]:
        """Yields the resources of a kind that match a label selector, in the namespaces of `keys`."""
        names = WORKLOAD if kind == WORKLOAD.name else registered(kind)
        method = getattr(rpc, f"List{names.plural_name}")
        for namespace in sorted({namespace for namespace, _ in keys}):
            request = method.request()
            options = getattr(request, "options", request)
            options.namespace, options.label_selector, options.page_size = namespace, label, _PAGE_SIZE
            while True:
                page = self.call(method, request)
                yield from getattr(page, names.plural)
                if not page.next_page_token:
                    break
                options.page_token = page.next_page_token

    def get(self, kind: str, namespace: str, name: str) -> Any | None:
        """Fetches one resource by kind and name, or returns None if it does not exist."""
        method = getattr(rpc, f"Get{kind}")
        try:
            return getattr(self.call(method, method.request(namespace=namespace, name=name)), kind.lower())
        except NotFound:
            return None

    def delete(self, kind: str, namespace: str, name: str) -> bool:
        """Deletes a resource, and returns whether it existed."""
        method = getattr(rpc, f"Delete{kind}")
        try:
            self.call(method, method.request(namespace=namespace, name=name))
        except NotFound:
            return False
        return True

    def check_schemas(self, documents: Sequence[Document], consequence: str = "") -> None:
        """Raises FailedPrecondition if a coordinator is too old for one of the documents."""
        stored = (document for document in documents if document.kind is not NAMESPACE)
        document = max(stored, key=lambda candidate: candidate.required_schema(), default=None)
        if document is not None:
            members = self.call(rpc.ListCoordinators, rpc.ListCoordinators.request()).coordinators
            check_schemas(members, document, program=self.program, consequence=consequence)

    def are_two_directories(self, one: str, other: str) -> bool:
        """Returns whether both paths exist on the user's machine, and are different directories."""
        try:
            return self.is_local and not os.path.samefile(one, other)
        except (OSError, ValueError):
            return False

    def check_directory(self, model: ComposeModel) -> None:
        """Raises Conflict if the deployed project comes from another directory of the same name."""
        compose_apps.check_directory(self, self.namespace, model, self.are_two_directories)

    def app_names(self, model: ComposeModel, *, adopting: bool = False) -> dict[str, str] | None:
        """Returns the names that a project's services keep in its app, for `Workstation.app_names`, or None if the
        project is no app. With `adopting`, it becomes one."""
        found = compose_apps.find_app(self, self.namespace, model.name)
        if not adopting and not compose_apps.is_app_of(found, model.name):
            return None
        compose_apps.check_app(found, model.name)
        return compose_apps.adopted_names(self, self.namespace, model, found)

    def deployed(self) -> Callable[[str], Sequence[Any]]:
        """Returns a function that lists the deployed records of a kind once, for `Workstation.deployed`."""
        return cache(lambda kind: list(self.listed(kind, [(self.namespace, "")], "")))

    def volume_content(self, absent: str | None = None) -> Callable[[str], str | None]:
        """Returns a function that gives a volume's content annotation, for `Workstation.volume_content`."""

        @cache
        def recorded() -> dict[str, str]:
            """Returns the Compose content annotation of each volume that is not being deleted, by name."""
            volumes = (volume for volume in self.listed("Volume", [(self.namespace, "")], "") if not volume.deleting)
            return {volume.metadata.name: volume.metadata.annotations.get(COMPOSE_CONTENT, "") for volume in volumes}

        return lambda name: recorded().get(name, absent)


def check_schemas(
    members: Sequence[types_pb2.Coordinator], document: Document, *, program: str, consequence: str = ""
) -> None:
    """Raises FailedPrecondition (ReleaseSkipped, UpgradeNotFinished) if a coordinator may silently drop a field of the
    document."""
    refuse_outdated_coordinators(members)
    for member in members:
        if 0 < member.schema < document.required_schema():
            raise FailedPrecondition(
                f"coordinator {member.id} runs version {member.version or 'unknown'}, which is too old for "
                f"{document.kind.singular}/{document.metadata.name} in {document.file}{consequence}",
                reason="UpgradeNotFinished",
                remedy=f"upgrade the coordinators first, or use the {program} of their version",
            )
