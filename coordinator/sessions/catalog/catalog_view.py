"""Tracks what one session was sent of the service catalog.

A node with a partial overlay map gets the catalog's common entries and the entries of its peers. The overlay carries
packets only between peers, so the node still knows the owner of every address that can reach it.
"""

from collections.abc import Sequence

from cloudless.api.v1 import service_pb2, session_pb2
from cloudless.coordinator.core.state import State
from cloudless.coordinator.sessions.catalog.catalog_log import Entry, in_parts
from cloudless.coordinator.sessions.catalog.service_catalog import Catalogue
from cloudless.coordinator.sessions.overlay_map import MapView


class CatalogueView:
    """Tracks one session's copy of the catalog. It follows the session's `MapView`: once that is whole, so is the
    catalog."""

    def __init__(self, catalogue: Catalogue, map_view: MapView | None, hello: session_pb2.Hello) -> None:
        self.catalogue = catalogue
        self._map_view = map_view if hello.catalogue_partial else None  # None: the node gets the whole catalog
        self._offered = (hello.catalogue_digest, hello.catalogue_revision)  # cleared after lookup
        self._version = 0  # of the node's copy of `whole` or `common`
        self._peers: dict[str, Entry | None] = {}  # as last sent; empty only before that
        if self._map_view is not None:
            self._map_view.want(hello.catalogue_peers)

    def is_affected(self) -> bool:
        """Returns whether the changes that are being announced may concern this node."""
        if self._map_view is None or self._version != self.catalogue.common.version:
            return True
        return not self.catalogue.changed.isdisjoint(self._peers)

    @property
    def is_partial(self) -> bool:
        return self._map_view is not None

    def update(self, state: State, index: int) -> Sequence[session_pb2.Catalogue]:
        """Returns the messages that bring the node up to date. `state` is the newest one, at the log index `index`."""
        if self._map_view is not None and not self._map_view.is_partial:
            self._map_view, self._version, self._peers = None, 0, {}
        log = self.catalogue.whole if self._map_view is None else self.catalogue.common
        (digest, revision), self._offered = self._offered, (b"", 0)
        if digest and revision <= index:
            self.catalogue.advance_to(revision, state=state, index=index)
            self._version = log.version_of(digest)
        if not log.version:
            return ()
        version, self._version = self._version, log.version
        if self._map_view is None:
            return () if version == log.version else log.since(version)
        common = log.since(version)
        peers = self._peer_messages(self._map_view.wanted, common[0])
        return (*peers, *common) if peers or version != log.version else ()

    def _peer_messages(self, wanted: set[str], following: session_pb2.Catalogue) -> list[session_pb2.Catalogue]:
        """Returns the messages with changed peer entries, which begin an update that continues with `following`."""
        before = {} if following.full else self._peers
        self._peers = {node_id: self.catalogue.whole.entries.get(node_id) for node_id in sorted(wanted)}
        changed = [
            entry or service_pb2.CatalogueNode(node_id=node_id)
            for node_id, entry in self._peers.items()
            if entry is not before.get(node_id)
        ]
        if before and not changed:
            return []
        return [
            session_pb2.Catalogue(
                revision=following.revision,
                full=following.full,
                more=True,
                peers=[entry for entry in part if isinstance(entry, service_pb2.CatalogueNode)],
                peers_full=not before,
            )
            for part in in_parts(changed)
        ]
