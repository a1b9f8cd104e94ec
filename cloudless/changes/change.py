"""Defines the planner's input."""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from functools import cached_property
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol, TypeAlias

from cloudless.changes.finding import Finding, Level, Reason
from cloudless.changes.links import Link, links_of
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT

if TYPE_CHECKING:
    from cloudless.core.secret import Secret

CONSOLE: Final = "console"  # the cause of a revision whose files were edited there
Key: TypeAlias = tuple[str, str, str]  # a kind as in a manifest, a namespace and a name


class Resource(NamedTuple):
    kind: str
    metadata: Metadata
    spec: Any = None  # with its defaults; of a secret, its audiences; of an app, its whole record
    is_recovered: bool = False  # a volume that a node reported after the restore of a backup; it has lost its labels
    entries: tuple[str, ...] = ()  # of a secret: its keys, sorted
    expires_at_ms: int = 0  # of a secret; 0: never
    origin: str = ""  # of a stored volume: the other one that it was cloned or restored from

    @property
    def key(self) -> Key:
        return self.kind, self.metadata.namespace, self.metadata.name

    @property
    def app(self) -> str:
        return self.metadata.labels.get(APP, "")

    @property
    def project(self) -> str:
        return self.metadata.labels.get(COMPOSE_PROJECT, "")

    def __str__(self) -> str:
        return f"{self.kind.lower()}/{self.metadata.name}"

    def finding(self, reason: Reason, message: str, remedy: str = "", level: Level = Level.WARNING) -> Finding:
        return Finding(reason.value, level.value, *self.key, message, remedy)


def secret_resource(secret: Secret) -> Resource:
    """Returns the secret as a planner resource with its audiences and key names, but no values."""
    keys = tuple(entry.key for entry in secret.entries)
    return Resource("Secret", secret.metadata, secret.audiences, entries=keys, expires_at_ms=secret.expires_at_ms)


class Stored(Protocol):
    """Gives read access to a state, without the resources that are being deleted."""

    def get(self, key: Key) -> Resource | None: ...

    def all(self, kind: str, namespace: str) -> Iterable[Resource]:
        """Returns all resources of a kind in a namespace. Expensive, so a rule calls it only once it has a
        suspicion."""
        ...

    def linked(self, kind: str, namespace: str, link: Link) -> Iterable[Resource]:
        """Returns those that have this link, in the order of their names. A workload may also be among them because of
        an earlier version."""
        ...


class Indexed:
    """Implements `Stored` for resources in memory."""

    def __init__(self, resources: Iterable[Resource]) -> None:
        self._by_key = {resource.key: resource for resource in sorted(resources, key=lambda resource: resource.key)}
        self._by_link = defaultdict[tuple[str, str, Link], list[Resource]](list)
        for (kind, namespace, _), resource in self._by_key.items():
            for link in links_of(kind, resource.metadata, resource.spec):
                self._by_link[kind, namespace, link].append(resource)

    def get(self, key: Key) -> Resource | None:
        return self._by_key.get(key)

    def all(self, kind: str, namespace: str) -> list[Resource]:
        return [resource for key, resource in self._by_key.items() if key[:2] == (kind, namespace)]

    def linked(self, kind: str, namespace: str, link: Link) -> list[Resource]:
        return self._by_link.get((kind, namespace, link), [])


class _Result:
    """Implements `Stored` for the state after a change."""

    def __init__(self, before: Stored, written: Mapping[Key, Resource | None]) -> None:
        self._before, self._written, self._put = before, written, Indexed(filter(None, written.values()))

    def get(self, key: Key) -> Resource | None:
        return self._written[key] if key in self._written else self._before.get(key)

    def all(self, kind: str, namespace: str) -> Iterable[Resource]:
        """Returns the namespace's resources of a kind as they would be after the change."""
        stored = sorted(self._before.all(kind, namespace), key=lambda resource: resource.key)
        return self._merged(stored, self._put.all(kind, namespace))

    def linked(self, kind: str, namespace: str, link: Link) -> Iterable[Resource]:
        return self._merged(self._before.linked(kind, namespace, link), self._put.linked(kind, namespace, link))

    def _merged(self, stored: Iterable[Resource], put: list[Resource]) -> Iterable[Resource]:
        """Merges the stored resources that the change does not write with those that it puts, by key."""
        staying = (resource for resource in stored if resource.key not in self._written)
        return heapq.merge(staying, put, key=lambda resource: resource.key) if put else staying


@dataclass(frozen=True, slots=True, kw_only=True)
class Intent:
    """Describes what the user asked for."""

    app: Metadata | None = None  # the change deploys this app
    removes_app: bool = False  # or it takes that app down
    from_files: bool = False  # it applies or deletes whole manifests, whose labels state their owner
    is_edit: bool = False  # it names the stored revision, so what it leaves out is removed on purpose
    is_rollback: bool = False
    take_over: bool = False
    accepts_loss: bool = False  # --erase-data, or an approval
    accepts_reach: bool = False  # --allow-wider, or an approval
    is_commit: bool = False  # it deploys a commit of the repository that the app follows
    from_console: bool = False  # it deploys files that were written or edited there
    unselected: Collection[Key] = ()  # the workloads that a deployment of some services leaves as they are
    left_behind: Collection[Key] = ()  # resources that have left the source, and stay
    shared: Collection[Key] = ()  # volumes that the source names, and uses as they are
    uploaded: Collection[Key] = ()  # resources that a dry run does not find, but the real change will
    rewritten: Collection[Key] = ()  # secrets that get other values
    restarted: Collection[Key] = ()  # workloads that keep their spec and get new replicas, as in an update of images
    before: Stored | None = None  # the state before all its writes, if it has several
    last_revision: Callable[[], Stored] = lambda: Indexed(())  # the workloads that the app had in its files
    is_asleep: Callable[[Key], bool] = lambda _: False  # of a workload
    # Whether both paths exist on the user's machine, and differ. None: the caller is not on that machine.
    are_two_directories: Callable[[str, str], bool] | None = None


@dataclass(frozen=True)
class Change:
    before: Stored
    written: Mapping[Key, Resource | None]  # None: deleted
    intent: Intent = Intent()
    now_ms: int = 0  # 0: nothing counts as expired

    @cached_property
    def result(self) -> Stored:
        return _Result(self.before, self.written)

    def after(self, key: Key) -> Resource | None:
        return self.result.get(key)

    def puts(self, *kinds: str) -> Iterator[Resource]:
        """Yields the resources of these kinds that the change creates or updates."""
        return (new for new in self.written.values() if new is not None and new.kind in kinds)

    def replaced(self, *kinds: str) -> Iterator[tuple[Resource, Resource | None]]:
        """Yields each stored resource of these kinds that is written, with its successor or None if it is deleted."""
        for key, new in self.written.items():
            if key[0] in kinds and (old := self.before.get(key)) is not None:
                yield old, new
