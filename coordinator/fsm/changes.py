"""Presents the state, and the effect of a command on it, as the planner's input."""

from collections.abc import Collection, Iterator, Mapping
from typing import Any, Final

from cloudless.changes import planner
from cloudless.changes.change import Key, Resource, secret_resource
from cloudless.changes.links import Link
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.fsm.registry import COMMANDS, TABLES
from cloudless.core.remembered import remembered
from cloudless.errors import CloudlessError

_FEW: Final = 32
_RECORDS: Final = {table.kind: table.record for table in TABLES}
_KINDS: Final = {kind.lower(): kind for kind in (*planner.KINDS, "App")}
_PUTS: Final = {cls: kind for cls in COMMANDS for kind in planner.KINDS if cls.__name__ == f"Put{kind}"}


class StoredState:
    """Implements `changes.change.Stored` on the state."""

    def __init__(self, state: State) -> None:
        self._state = state

    def get(self, key: Key) -> Resource | None:
        return _resource(key[0], self._records(key[0]).get(key[1:]))

    def all(self, kind: str, namespace: str) -> Iterator[Resource]:
        return filter(
            None, (_resource(kind, record) for key, record in self._records(kind).items() if key[0] == namespace)
        )

    def linked(self, kind: str, namespace: str, link: Link) -> Iterator[Resource]:
        records, names = self._records(kind), self._state.links.find(kind, namespace, link)
        names = _in_order(names) if len(names) > _FEW else sorted(names)
        return filter(None, (_resource(kind, records[namespace, name]) for name in names))

    def everywhere(self, kind: str) -> Iterator[Resource]:
        return filter(None, (_resource(kind, record) for record in self._records(kind).values()))

    def _records(self, kind: str) -> Mapping[tuple[str, str], object]:
        return self._state.workloads if kind == "Workload" else self._state.table(_RECORDS[kind.lower()])


@remembered
def _in_order(names: Collection[str]) -> list[str]:
    """Sorts the names, with a cache: every plan asks for its namespace's restricted hosts, which may be thousands."""
    return sorted(names)


def _resource(kind: str, record: Any) -> Resource | None:
    """Converts a record, or the command that puts one, to a Resource; None if it is missing or being deleted."""
    if record is None or getattr(record, "deleting", False):
        return None
    if kind == "Secret":
        return secret_resource(record.secret)
    if kind == "App":
        return Resource(kind, record.metadata, record)
    if kind == "Volume" and hasattr(record, "status"):
        return Resource(
            kind, record.metadata, record.spec, not record.updated_at_ms, origin=record.status.origin_volume
        )
    return Resource(kind, record.metadata, record.spec)


def put_by(command: Command) -> Resource | None:
    """Returns the resource that the command states as a whole, or None."""
    kind = _PUTS.get(type(command))
    return None if kind is None else _resource(kind, command)


def changed_in(before: State, t: Transition) -> dict[Key, Resource | None]:
    """Returns the resources whose metadata or spec the transition has changed."""
    old, new = StoredState(before), StoredState(t.state)
    keys = ((_KINDS[change.kind], change.namespace, change.key) for change in t.changes if change.kind in _KINDS)
    return {key: after for key in keys if (after := new.get(key)) != old.get(key)}


def effect_of(command: Command, state: State, *, index: int, now_ms: int) -> dict[Key, Resource | None]:
    """Returns the resources that the command would change, or {} if the log would refuse it. It tries the command, so
    that a new one needs no declaration."""
    t = Transition(state, index=index, now_ms=now_ms, actor="", request_id="")
    try:
        COMMANDS[type(command)].apply(t, command)
    except CloudlessError:
        return {}
    return changed_in(state, t)
