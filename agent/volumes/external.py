"""Manages the volumes whose files are the user's: directories of the node, and NFS and SMB shares.

    DATA_DIR/persistent/.external/UID/volume.json   its format, namespace, name, epoch and anchor
    /run/cloudless-volumes/UID/data/                where it is mounted while it is assigned
    /run/cloudless-volumes/UID/mapped/              for each replica with a user namespace, `data` with mapped owners

The mounts are outside the data directory, so that nothing which empties that directory can reach the user's files.
"""

import asyncio
import contextlib
import errno
import json
import os
import threading
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Final

from cloudless.agent.core.volumes import VOLUME_UNAVAILABLE, StoredVolume
from cloudless.agent.volumes import external_mount
from cloudless.agent.volumes.access import Access, required
from cloudless.agent.volumes.anchors import Anchor
from cloudless.agent.volumes.external_mount import DATA, MAPPED, Condition, ExternalMount, Timing
from cloudless.core.model import AssignedVolume
from cloudless.core.storage.volume_locations import VolumeDirectory, VolumeShare
from cloudless.errors import FailedPrecondition
from cloudless.host.files import make_private_directory, sync_directory, write_private
from cloudless.host.trees import remove_tree

MOUNTS: Final = Path("/run/cloudless-volumes")
DIRECTORY: Final = ".external"
_RECORD: Final = "volume.json"
_FORMAT: Final = 1
_RELEASE_S: Final = 5.0

ReadSecret = Callable[[str, str], Awaitable[Mapping[str, bytes]]]  # by namespace and name


@dataclass(frozen=True, slots=True)
class _Record:
    namespace: str
    name: str
    epoch: int = 0
    anchor: Anchor | None = None
    place: str = ""  # what is mounted, with its options
    is_writable: bool = False
    format: int = _FORMAT


async def no_secrets(namespace: str, name: str) -> Mapping[str, bytes]:
    """Always raises FailedPrecondition, as the secret source of a node that has none yet."""
    raise FailedPrecondition(f"cannot fetch secret {namespace}/{name} yet", reason="SecretUnavailable")


class ExternalVolumes:
    """Mounts and watches the external volumes. No method calls into a volume's file system. Only `assign` must be
    called in the event loop; the others may block for a bounded time, and raise OSError."""

    def __init__(
        self,
        root: Path,
        *,
        access: Access | None = None,
        read_secret: ReadSecret = no_secrets,
        mounts: Path = MOUNTS,
        timing: Timing = Timing(),  # noqa: B008
    ) -> None:
        self.access, self.read_secret = access, read_secret
        self._root, self._mounts, self._timing = root / DIRECTORY, Path(os.path.realpath(mounts)), timing
        self._lock = threading.RLock()
        self._assigned: Mapping[str, AssignedVolume] | None = None
        self._loop: asyncio.AbstractEventLoop | None = None
        self._records: dict[str, _Record] = {}
        self._watched: dict[str, ExternalMount] = {}

    def assign(self, volumes: Sequence[AssignedVolume]) -> None:
        """Replaces the assigned volumes with those that are directories or shares, mounting nothing."""
        self._loop = asyncio.get_running_loop()
        self._assigned = {volume.uid: volume for volume in volumes if volume.directory or volume.share}

    def has(self, uid: str) -> bool:
        return uid in (self._assigned or ()) or uid in self._records

    def is_read_only(self, uid: str) -> bool:
        """Returns whether the volume is assigned and its directory or share is read-only."""
        volume = (self._assigned or {}).get(uid)
        return volume is not None and _place(volume).read_only

    def written_paths(self) -> list[str]:
        """Returns the paths of the assigned directory volumes that are not read-only."""
        directories = (volume.directory for volume in (self._assigned or {}).values())
        return [directory.path for directory in directories if directory is not None and not directory.read_only]

    def directory(self, uid: str) -> Path:
        """Returns the directory for the agent's own files about the volume."""
        return self._root / uid

    def mapped(self, uid: str, replica_id: str) -> Path:
        """Returns where a replica with a user namespace gets the volume's files with mapped owners."""
        return self._mounts / uid / MAPPED / replica_id

    def all_mapped(self) -> list[Path]:
        """Returns the paths of all ID-mapped mounts of the external volumes."""
        directories = [self._mounts / uid / MAPPED for uid in list(self._records)]
        return [directory / name for directory in directories if directory.exists() for name in os.listdir(directory)]

    def scan(self) -> list[StoredVolume]:
        """Examines every external volume on record, and reports a failure as that volume's error."""
        found = []
        with self._lock:
            for uid in self._uids():
                try:
                    found.append(self._examine(uid))
                except OSError as error:
                    found.append(StoredVolume(uid, error=error.strerror or str(error), external=True))
        return found

    def create(self, volume: AssignedVolume) -> None:
        """Creates a volume's private directory and record, unless the record exists."""
        with self._lock:
            if not (self.directory(volume.uid) / _RECORD).exists():
                for directory in (self._root.parent, self._root, self.directory(volume.uid)):
                    make_private_directory(directory)
                    sync_directory(directory.parent)
                self._write(volume.uid, _Record(volume.namespace, volume.name))

    def record_epoch(self, uid: str, epoch: int) -> None:
        with self._lock:
            self._write(uid, replace(self._record(uid), epoch=epoch))

    def remove(self, uid: str) -> None:
        """Forgets the volume. Its files stay."""
        with self._lock:
            self._release(uid)
            self._records.pop(uid, None)
            if self.directory(uid).exists():
                remove_tree(self.directory(uid))

    def unmount_all(self) -> None:
        """Releases the mounts of all external volumes, and removes their parent directory if empty."""
        with self._lock:
            for uid in self._uids():
                self._release(uid)
        with contextlib.suppress(OSError):
            self._mounts.rmdir()

    def open(self, uid: str, *, name: str) -> Path:
        """Checks the volume now, and returns its mounted directory. Raises FailedPrecondition (VolumeUnavailable)."""
        watched = self._watched.get(uid)
        if error := "it has not been mounted yet" if watched is None else watched.checked().error:
            raise FailedPrecondition(f"cannot open volume {name}: {error}", reason=VOLUME_UNAVAILABLE)
        return self._mounts / uid / DATA

    def describe(self, uid: str) -> str:
        return f"{record.namespace}/{record.name}" if (record := self._records.get(uid)) else uid

    def _examine(self, uid: str) -> StoredVolume:
        """Returns a volume's state. Starts to watch an assigned one, and releases one that is no longer assigned."""
        record, volume = self._record(uid), (self._assigned or {}).get(uid)
        found = StoredVolume(uid, record.namespace, record.name, epoch=record.epoch, external=True)
        if volume is None:
            if self._assigned is not None and record.anchor is None:  # a share, or a directory that was never found
                self.remove(uid)
            elif self._assigned is not None and (uid in self._watched or (self._mounts / uid).exists()):
                self._release(uid)
            return replace(found, opening=True)
        if uid not in self._watched or self._watched[uid].place != _place(volume):
            self._watch(volume, record)
        condition = self._watched[uid].condition()
        known = condition or Condition()
        return replace(found, opening=condition is None, error=known.error, absent=known.absent, warning=known.warning)

    def _watch(self, volume: AssignedVolume, record: _Record) -> None:
        """Starts a new `ExternalMount` for a volume in place of any earlier one, and records its location."""
        uid, place = volume.uid, _place(volume)
        if uid in self._watched:
            self._watched[uid].close()
        is_current = record.place == repr(place)
        if not is_current:
            self._write(uid, replace(record, place=repr(place), is_writable=not place.read_only))

        def remember(anchor: Anchor) -> None:
            """Stores the anchor in the volume's record."""
            with self._lock:
                self._write(uid, replace(self._record(uid), anchor=anchor))

        def credentials() -> Mapping[str, bytes]:
            assert self._loop is not None
            assert volume.share is not None
            return asyncio.run_coroutine_threadsafe(
                self._secret(volume.namespace, volume.share.secret), self._loop
            ).result()

        self._watched[uid] = ExternalMount(
            place=place,
            directory=self._mounts / uid,
            anchor=record.anchor,
            remember=remember,
            allow=self._allow,
            credentials=credentials,
            timing=self._timing,
            is_current=is_current,
            was_writable=record.is_writable,
        )

    async def _secret(self, namespace: str, name: str) -> Mapping[str, bytes]:
        return await self.read_secret(namespace, name)

    def _allow(self, place: VolumeDirectory | VolumeShare) -> str:
        """Checks the owner's consent to a directory or share, and returns a directory's real path."""
        if isinstance(place, VolumeShare):
            required(self.access).share()
            return ""
        return required(self.access).volume_path(place.path, writes=not place.read_only)

    def _release(self, uid: str) -> None:
        """Stops watching a volume and unmounts it in a thread, waiting only a limited time."""
        if (watched := self._watched.pop(uid, None)) is not None:
            watched.close()
        # The last unmount of a share waits for its server.
        releasing = threading.Thread(target=external_mount.release, args=(self._mounts / uid,), daemon=True)
        releasing.start()
        releasing.join(_RELEASE_S)

    def _uids(self) -> list[str]:
        return sorted(record.parent.name for record in self._root.glob(f"*/{_RECORD}"))

    def _record(self, uid: str) -> _Record:
        """Returns the volume's cached record; raises OSError if it is missing, damaged or too new."""
        if uid not in self._records:
            path = self.directory(uid) / _RECORD
            try:
                fields = dict(json.loads(path.read_bytes()))
                if fields["format"] > _FORMAT:
                    raise OSError(errno.ENOTSUP, f"{path} needs a newer agent; upgrade it")
                self._records[uid] = _Record(**{**fields, "anchor": fields["anchor"] and Anchor(**fields["anchor"])})
            except ValueError, LookupError, TypeError:
                raise OSError(errno.EINVAL, f"{path} is damaged; delete the volume and create it again") from None
        return self._records[uid]

    def _write(self, uid: str, record: _Record) -> None:
        write_private(self.directory(uid) / _RECORD, json.dumps(asdict(record)).encode())
        self._records[uid] = record


def _place(volume: AssignedVolume) -> VolumeDirectory | VolumeShare:
    """Returns the volume's directory or share specification."""
    place = volume.directory or volume.share
    assert place is not None
    return place
