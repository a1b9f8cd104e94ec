"""Runs the planner on listed records.

The coordinator plans each write. Only the client sees the whole of a change that takes several, knows the files and
directories that it comes from.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import cache
from typing import Any, Final, cast

from cloudless.api import rpc
from cloudless.api.v1.convert import from_proto
from cloudless.changes import planner
from cloudless.changes.change import Change, Indexed, Intent, Key, Resource, secret_resource
from cloudless.changes.finding import Finding, Level, Reason, refusal
from cloudless.changes.links import AUDIENCE, Link
from cloudless.core import stored_defaults
from cloudless.core.rules import defaults
from cloudless.core.rules.image import references_of
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.core.translated import compose_upgrade, kubernetes_upgrade
from cloudless.core.translated.config_digest import KUBERNETES_KIND
from cloudless.core.translated.registry_logins import with_logins
from cloudless.deploy import Deployed
from cloudless.deploy.fabric import Fabric
from cloudless.errors import InvalidArgument
from cloudless.manifest import Manifest
from cloudless.manifest.documents import CLASSES
from cloudless.resources.document import Document, field_types
from cloudless.wording import listed

_GETS_MAX: Final = 16  # of one kind in one namespace; after these, a list is faster


class Listed:
    """Implements `changes.change.Stored` on the API. It reads each record once."""

    def __init__(self, deployed: Deployed) -> None:
        self._deployed = deployed
        self._lists: dict[tuple[str, str], dict[str, Any]] = {}
        self._gets = Counter[tuple[str, str]]()
        self._known: dict[Key, Resource | None] = {}
        self._index = cache(lambda kind, namespace: Indexed(self.all(kind, namespace)))

    def get(self, key: Key) -> Resource | None:
        """Returns the stored resource with this key or None, and caches either result."""
        if key not in self._known:
            self._known[key] = _stored(key[0], self._record(key))
        return self._known[key]

    def all(self, kind: str, namespace: str) -> Iterator[Resource]:
        return filter(None, (self.get((kind, namespace, name)) for name in self._list(kind, namespace)))

    def linked(self, kind: str, namespace: str, link: Link) -> Iterable[Resource]:
        return self._index(kind, namespace).linked(kind, namespace, link)

    def _record(self, key: Key) -> object:
        """Fetches one record with a Get call, or from its kind's list if that is cheaper or the only way."""
        fabric, scope = self._deployed, key[:2]
        self._gets[scope] += 1
        if (
            key[0] == AUDIENCE
            or scope in self._lists
            or self._gets[scope] > _GETS_MAX
            or not isinstance(fabric, Fabric)
        ):
            return self._list(*scope).get(key[2])
        return _if_known(lambda: fabric.get(*key))

    def _list(self, kind: str, namespace: str) -> dict[str, Any]:
        """Returns the records of a kind in a namespace by name, listing them only once."""
        if (kind, namespace) not in self._lists:
            records = _if_known(lambda: list(self._records(kind, namespace))) or ()
            self._lists[kind, namespace] = {record.metadata.name: record for record in records}
        return self._lists[kind, namespace]

    def _records(self, kind: str, namespace: str) -> Iterable[Any]:
        """Lists the namespace's records of a kind; audience records come only from a live fabric."""
        if kind != AUDIENCE:
            return self._deployed.listed(kind, [(namespace, "")], "")
        if not namespace or not isinstance(self._deployed, Fabric):
            return ()
        request = rpc.ListExposures.request(namespace=namespace, only_records=True)
        return list(self._deployed.call(rpc.ListExposures, request).records)


def _if_known(read: Callable[[], object]) -> Any | None:
    """Returns the result of `read`, or None if the name is invalid."""
    try:
        return read()
    except InvalidArgument as error:
        if error.reason != "InvalidSpec":
            raise
        return None


def _stored(kind: str, record: Any | None) -> Resource | None:
    """Converts an API record into a Resource, or returns None if it is absent or being deleted."""
    if record is None or getattr(record, "deleting", False):
        return None
    metadata = from_proto(record.metadata, Metadata)
    if kind == "Secret":
        from cloudless.core.secret import Secret  # a plain workload is applied without these two

        return secret_resource(from_proto(record, Secret))
    if kind == "App":
        from cloudless.resources.app.model import App

        return Resource(kind, metadata, from_proto(record, App))
    if kind == AUDIENCE:
        from cloudless.exposure.hosts import HostAudienceSpec

        return Resource(kind, metadata, from_proto(record.spec, HostAudienceSpec))
    spec = from_proto(record.spec, field_types(CLASSES[kind])["spec"])
    if kind == "Volume":
        return Resource(kind, metadata, spec, not record.updated_at_ms, origin=record.status.origin_volume)
    return Resource(kind, metadata, spec)


def key_of(document: Document) -> Key:
    return (document.kind.name, *document.key)


def as_stored(before: Listed, document: Document, intent: Intent) -> Resource:
    """Returns what writing the document would store. A stored workload keeps the defaults it was created with."""
    if isinstance(document, Manifest):
        metadata, spec = defaults.apply(document.metadata, document.spec)
        if (old := before.get(key_of(document))) is not None:
            spec = stored_defaults.kept(
                metadata, spec, asked=document.spec, stored=old.spec, stored_metadata=old.metadata
            )
            spec = with_logins(metadata, spec, {secret.name for secret in old.spec.image_pull_secrets}.__contains__)
    else:
        filled: Any = document.with_defaults()
        if document.kind.name == "Secret":
            wanted = Resource("Secret", filled.metadata, filled.audiences, entries=tuple(sorted(filled.data)))
            return planner.merged(before, wanted, intent)
        metadata, spec = filled.metadata, filled.spec
    return planner.merged(before, Resource(document.kind.name, metadata, spec), intent)


def change_of(
    before: Listed, documents: Sequence[Document], intent: Intent, deleted: Iterable[Key] = (), *, merges: bool = True
) -> Change:
    """Builds the Change that writes the documents and deletes `deleted`. Unless it `merges`, routes and services stay
    as they are stated, because their merge lists the namespace."""
    puts = {
        key_of(document): as_stored(before, document, intent)
        if merges or document.kind.name not in ("Ingress", "Service")
        else Resource(document.kind.name, document.metadata, cast(Any, document).spec)
        for document in documents
        if document.kind.name in planner.KINDS
    }
    for document in (cast(Any, given) for given in documents if given.kind.name == "App" and intent.app is None):
        if (app := before.get(key_of(document))) is not None:
            puts[app.key] = app._replace(spec=replace(app.spec, spec=document.spec))
    return Change(before, dict.fromkeys(deleted) | puts, intent)


def refuse(before: Listed, findings: Iterable[Finding], documents: Sequence[Document], consequence: str) -> None:
    """Raises the refusal among the findings, with the place of its document."""
    refused = [finding for finding in findings if finding.level == Level.REFUSAL]
    if not refused:
        return
    first = refused[0]
    key = first.kind, first.namespace, first.name
    document, stored = next((candidate for candidate in documents if key_of(candidate) == key), None), before.get(key)
    if document is not None:  # the change may delete the resource
        refused[0] = replace(first, message=f"{document.file}:{document.line}: {first.message}")
    error = refusal(refused, consequence)
    assert error is not None
    is_of_project = (document and COMPOSE_PROJECT in document.metadata.labels) or (
        stored is not None and stored.project
    )
    if first.reason == Reason.OWNED_BY_ANOTHER and is_of_project:
        error.reason = "OtherProject"  # as released
    raise error


def unpulled(before: Listed, workloads: Iterable[Manifest]) -> Iterator[str]:
    """Yields a note that names the new images, which a preview does not ask the nodes to pull."""
    stored = ((manifest, before.get(key_of(manifest))) for manifest in workloads)
    new = {image for manifest, old in stored if old for image in references_of(manifest.spec) - references_of(old.spec)}
    if new:
        yield f"note: it is not known whether the nodes can pull {listed(sorted(new))}; a deployment checks that first"


def earlier_defaults(before: Listed, workloads: Iterable[Manifest]) -> Iterator[str]:
    """Yields a note for each workload that an earlier release translated, and that keeps that release's defaults."""
    for mine in workloads:
        if (old := before.get(key_of(mine))) is None:
            continue
        if KUBERNETES_KIND in mine.spec.replica_annotations and KUBERNETES_KIND not in old.spec.replica_annotations:
            if kubernetes_upgrade.as_first_translated(
                mine.metadata, defaults.spec_of(mine.spec), old.spec, old.metadata
            ):
                yield f"note: {old} keeps the default limits of an earlier release until its template changes"
        elif (
            COMPOSE_SERVICE in mine.metadata.labels
            and compose_upgrade.is_first_translation(old.spec)
            and not compose_upgrade.is_first_translation(mine.spec)
            and compose_upgrade.as_first_translated(defaults.spec_of(mine.spec), old.spec)
        ):
            yield f"note: {old} keeps the limits, restarts and other defaults of an earlier release until it changes"
