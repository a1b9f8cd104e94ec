"""Collects the edits of one request on top of the rows, and turns them into an `ObjectChange`."""

from collections.abc import Mapping
from typing import Any, Final

from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.objects import records
from cloudless.coordinator.storage.objects.commands import PARTS_MAX, ObjectChange, PartRange, StoredVersion, VersionKey
from cloudless.coordinator.storage.objects.records import NULL_VERSION
from cloudless.coordinator.tables.view import View
from cloudless.core.quick import quick_frozen, replace
from cloudless.core.storage.chunk_placement import Holder
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.bucket.usage import BucketUsage

_RANKS_PER_INDEX: Final = 1024  # more than the versions that one change adds


@quick_frozen
class BatchContext:
    """Holds what the decisions of one batch know besides the rows."""

    now_ms: int
    applied_index: int
    state: State
    holders: Mapping[str, Holder]


class History:
    """Holds the versions of one key. Only those that a decision asks for are read."""

    def __init__(self, view: View, bucket_uid: int, key: bytes) -> None:
        self._view, self._bucket_uid, self.key = view, bucket_uid, key
        self.stored: dict[int, StoredVersion] = {}  # by rank, as they were read
        self.edited: dict[int, StoredVersion] = {}
        self._depth = 0  # so many of the newest versions were read
        self._complete = False

    def latest(self) -> StoredVersion | None:
        """Returns the key's newest version after the edits, which may be a delete marker, or None."""
        removed = sum(rank not in self.edited for rank in self.stored)
        if removed >= self._depth and not self._complete:
            self._depth = removed + 2
            found = records.newest_versions(self._view, self._bucket_uid, self.key, self._depth)
            self._complete = len(found) < self._depth
            for version in found:
                self._learn(version)
        return self.edited[min(self.edited)] if self.edited else None

    def find(self, version_id: str) -> StoredVersion | None:
        """Returns the version with this id after the edits, loading it if needed, or None."""
        if not self._complete and not any(version.version_id == version_id for version in self.stored.values()):
            self._learn(records.find_version(self._view, self._bucket_uid, self.key, version_id))
        return next((version for version in self.edited.values() if version.version_id == version_id), None)

    def push(self, version: StoredVersion) -> None:
        """Adds the latest version. A null version replaces the earlier one."""
        self.latest()
        if version.version_id == NULL_VERSION and (earlier := self.find(NULL_VERSION)) is not None:
            del self.edited[earlier.rank]
        for other in list(self.edited.values()):
            if not other.replaced_ms:
                self.update(replace(other, replaced_ms=max(version.modified_ms, 1)))
        self.update(version)

    def update(self, version: StoredVersion) -> None:
        self.edited[version.rank] = version

    def remove(self, version: StoredVersion) -> None:
        """Removes the version, and makes the next one current if it was the latest."""
        del self.edited[version.rank]
        if not version.replaced_ms and (successor := self.latest()) is not None:
            self.update(replace(successor, replaced_ms=0))

    def _learn(self, version: StoredVersion | None) -> None:
        """Adds a version read from the database to the stored and edited sets, unless it is known."""
        if version is not None and version.rank not in self.stored:
            self.stored[version.rank] = self.edited[version.rank] = version


class ObjectEdits:
    """Collects the edits of one decision, in the thread of its query. `request` is the digest of the request id."""

    def __init__(self, view: View, bucket: Bucket, request: bytes, context: BatchContext) -> None:
        self.view, self.bucket, self.context = view, bucket, context
        self.now_ms = context.now_ms
        self.trash: list[PartRange] = []
        self.uploads = self.size_bytes = self.inline_bytes = 0  # to add to the usage, besides that of versions
        self.fields: dict[str, Any] = {}  # further ones of the ObjectChange
        self._request = request
        self._histories: dict[bytes, History] = {}
        self._added = 0

    def history(self, key: bytes) -> History:
        """Returns the key's editable version history, creating it on first use."""
        if key not in self._histories:
            self._histories[key] = History(self.view, self.bucket.uid, key)
        return self._histories[key]

    def new_data_id(self) -> bytes:
        """Returns an id for new data. It starts with the index, so that the uploads of a key are ordered by age, and
        new rows are stored together."""
        return self.view.index.to_bytes(8) + self._request[:8]

    def add_version(self, version: StoredVersion) -> StoredVersion:
        """Adds a key's latest version, and returns it with its rank, id and time. Apply accepts a change only if it
        read the key's last one, so a key's ranks fall with every change."""
        rank = -(self.view.index * _RANKS_PER_INDEX + self._added)
        self._added += 1
        enabled = self.bucket.spec.versioning == "enabled"
        version_id = records.version_id_of(rank, self._request) if enabled else NULL_VERSION
        version = replace(version, rank=rank, version_id=version_id, modified_ms=self.now_ms)
        self.history(version.key).push(version)
        return version

    def change(self) -> ObjectChange | None:
        """Returns the edits as a change, or None if there are none. The caller adds what identifies the request and the
        bucket."""
        removed, put, trash = [], [], list(self.trash)
        objects, versions, size_bytes = 0, 0, self.size_bytes
        for history in self._histories.values():
            shown = any(version.visible for version in history.edited.values())
            for rank, old in history.stored.items():
                new = history.edited.get(rank)
                if (new is None or new.visible != old.visible) and not (old.visible and shown):
                    removed.append(VersionKey(old.key, rank, old.visible))
                if new is None and old.data:
                    trash.append(PartRange(old.data, 0, PARTS_MAX if old.part_count else 0))
            put += [new for rank, new in history.edited.items() if new != history.stored.get(rank)]
            for sign, each_version in ((-1, history.stored), (1, history.edited)):
                for version in each_version.values():
                    if version.visible:
                        objects += sign
                    else:
                        versions += sign
                    size_bytes += sign * version.size
        if not (removed or put or self.fields):
            return None
        usage = BucketUsage(0, objects, versions, self.uploads, size_bytes, self.inline_bytes)
        return ObjectChange(
            usage=usage, removed_versions=tuple(removed), versions=tuple(put), trash=tuple(trash), **self.fields
        )
