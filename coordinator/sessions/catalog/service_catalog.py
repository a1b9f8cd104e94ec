"""Maintains the service catalog for nodes: service endpoints, address owners, network policies, and their updates.

Each coordinator builds one from its own state. Changes are batched briefly, so that a rollout of a thousand replicas
does not send a thousand messages to each node.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Set
from typing import Final

from prometheus_client import Gauge

from cloudless.api.v1 import service_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.outcome import Change
from cloudless.coordinator.core.state import State, WorkloadKey
from cloudless.coordinator.core.table import Key as ServiceKey
from cloudless.coordinator.network.core import policies
from cloudless.coordinator.network.core.address_owners import address_owners_of, nodes_touched
from cloudless.coordinator.network.core.endpoints import Selection, entry_of, services_touched
from cloudless.coordinator.sessions.catalog.catalog_log import CatalogueLog, Entry, Key
from cloudless.core.replacing import replace
from cloudless.core.service import Service
from cloudless.resources.networkpolicy.model import NetworkPolicy

SERVICES = Gauge("cloudless_services", "Services in the catalog that this coordinator sends to nodes.")

GATHER_S: Final = 0.05
REST_S_PER_ENDPOINT: Final = 0.0001  # each change resends the whole service, so large ones are sent less often


class Catalogue:
    """Holds the service catalog, on the event loop only. `whole` has every entry. `common` is for nodes with a partial
    map, and has only the nodes that a service, a policy or an app refers to. `network` and `replicas`: the ranges of
    virtual IPs and of replicas."""

    def __init__(self, network: str, *, replicas: str = "") -> None:
        self.whole = CatalogueLog(network)
        self.common = CatalogueLog(network, replicas=replicas)
        self.changed: set[Key] = set()  # since `run` last called `on_change`
        self._hosted: Counter[str] = Counter()  # the number of services with an endpoint on each node
        self._selection: Selection | None = None
        self._dirty: set[Key] = set()
        self._due = asyncio.Event()
        self._policies: Mapping[ServiceKey, NetworkPolicy] = {}  # the policies that the entries reflect
        self._services: Mapping[ServiceKey, Service] = {}  # as of the last `catch_up`
        self._referenced: policies.ReferencedNames | None = None
        self._announced = 0  # the version last announced to all sessions

    def advance_to(self, revision: int, *, state: State, index: int) -> None:
        """Updates the entries if they are older than a node's `revision`, as the node would ignore their changes."""
        if not self.whole.version or self.whole.index < revision:
            dirty, self._dirty = self._dirty, set()
            self._refresh(state, index, dirty if self.whole.version else {*state.table(Service), *state.nodes})
            self._due.set()

    def note(self, before: State, after: State, changes: Iterable[Change]) -> None:
        """Marks the entries that a committed batch affects as dirty."""
        changes = tuple(changes)
        touched = services_touched(before, after, changes) | nodes_touched(before, after, changes)
        touched |= policies.members_touched(before, after, changes)
        if touched or any(change.kind == policies.KIND for change in changes):
            self._dirty |= touched
            self._due.set()

    def restart(self, state: State) -> None:
        """Marks every entry as dirty, after a gap in the watch."""
        self._dirty |= {*state.table(Service), *state.nodes, *self.whole.entries}
        self._due.set()

    async def run(
        self,
        state: Callable[[], tuple[State, int]],
        on_change: Callable[[], None],
        *,
        ready: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Soon after each change, waits for `ready` and updates the entries to `state` and its log index. Runs until
        cancelled."""
        while True:
            await self._due.wait()
            await asyncio.sleep(GATHER_S)
            if ready is not None:
                await ready()
            self._due.clear()
            dirty, self._dirty = self._dirty, set()
            self._refresh(*state(), dirty)
            if self._announced != self.whole.version:
                self._announced = self.whole.version
                on_change()
                self.changed = set()
            entries = (self.whole.entries.get(key) for key in dirty)
            endpoints = sum(
                len(entry.endpoints) for entry in entries if isinstance(entry, service_pb2.CatalogueService)
            )
            if (rest_s := endpoints * REST_S_PER_ENDPOINT - GATHER_S) > 0:
                await asyncio.sleep(rest_s)

    def catch_up(self, state: State, index: int, node_id: str) -> bool:
        """Brings the policies, the services of apps and one node's entry up to `state` at once. Returns True if the
        catalog must precede the node's assignments, or else a new replica would start unrestricted, or resolve the
        names of another app."""
        if not policies.has_policies(state) and not policies.runs_apps(state, node_id):
            return False
        dirty: set[Key] = {node_id}
        if (present := state.table(Service)) is not self._services:
            known, self._services = self._services, present
            dirty |= {key for key, service in present.items() if service.spec.in_app and service is not known.get(key)}
        self._refresh(state, index, dirty if self.whole.version else {*present, *state.nodes})
        if self._announced != self.whole.version:
            self._due.set()
        return True

    def refresh_services_of(self, workloads: Set[WorkloadKey], state: State, index: int) -> bool:
        """Brings the services that select `workloads` up to `state` at once. Returns True if the catalog must precede
        the assignments, or else a replica that waited for these workloads could start before it can reach them."""
        if not workloads or self._selection is None:
            return bool(workloads)
        self._selection.follow(state)
        services = state.table(Service)
        stale = [key for key in self._dirty if isinstance(key, tuple) and len(key) == 2 and key in services]
        due: set[Key] = {key for key in stale if not workloads.isdisjoint(self._selection.workloads_of(services[key]))}
        if due:
            self._dirty -= due
            self._refresh(state, index, due)
        return True

    def _refresh(self, state: State, index: int, dirty: set[Key]) -> None:
        """Recomputes the dirty catalog entries and changed policies, and records them in both logs."""
        selection = self._selection = self._selection or Selection(state)
        selection.follow(state)
        if (present := state.table(NetworkPolicy)) is not self._policies:
            known, self._policies = self._policies, present
            dirty |= {(policies.KIND, *key) for key in (*known, *present) if known.get(key) is not present.get(key)}
            if (referenced := policies.referenced_names(state)) != self._referenced:
                self._referenced = referenced
                dirty |= {*state.nodes}
        former = self.whole.update({key: _entry(state, key, selection, self._referenced) for key in dirty}, index)
        self.changed.update(former)
        self._update_common(former, index)
        SERVICES.set(len(state.table(Service)))

    def _update_common(self, former: Mapping[Key, Entry | None], index: int) -> None:
        """Updates the catalog that all nodes share, with the changed entries and their hosting nodes."""
        dirty = set(former)
        for key, entry in former.items():
            before, after = _hosts(entry), _hosts(self.whole.entries.get(key))
            self._hosted.update(after - before)
            for node_id in before - after:
                self._hosted[node_id] -= 1
                if not self._hosted[node_id]:
                    del self._hosted[node_id]
            dirty |= before ^ after
        self.common.update({key: self._common_entry(key) for key in dirty}, index)

    def _common_entry(self, key: Key) -> Entry | None:
        """Returns the key's entry, or `None` for a node that has no members and hosts no endpoint."""
        entry = self.whole.entries.get(key)
        if isinstance(entry, service_pb2.CatalogueNode) and not entry.members and entry.node_id not in self._hosted:
            return None
        return entry


def _entry(state: State, key: Key, selection: Selection, referenced: policies.ReferencedNames | None) -> Entry | None:
    """Builds the catalog entry for `key`; None if it was deleted."""
    if isinstance(key, str):
        node = address_owners_of(state, key)
        if node is not None and (members := policies.members_of(state, key, referenced)):
            node = replace(node, members=members)
        return None if node is None else to_proto(node, service_pb2.CatalogueNode)
    if len(key) == 3:
        policy = state.table(NetworkPolicy).get(key[1:])
        if policy is None:
            return None
        spec = to_proto(policy.spec, service_pb2.NetworkPolicySpec)
        return service_pb2.CataloguePolicy(namespace=key[1], name=key[2], spec=spec)
    service = state.table(Service).get(key)
    return None if service is None else to_proto(entry_of(state, service, selection), service_pb2.CatalogueService)


def _hosts(entry: Entry | None) -> set[str]:
    """Returns the nodes with an endpoint of a service; empty for other entries."""
    return (
        {endpoint.node_id for endpoint in entry.endpoints} if isinstance(entry, service_pb2.CatalogueService) else set()
    )
