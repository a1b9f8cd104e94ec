"""Keeps one directory or share mounted, and finds out when it is gone or does not answer.

Every call on such a file system can block for as long as its server is away. So each volume has a thread of its own
that makes them all, and the rest of the agent reads only what that thread last found.
"""

import contextlib
import errno
import os
import threading
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.volumes import anchors, shares
from cloudless.agent.volumes.anchors import Absent, Anchor
from cloudless.core.nodes.host_access import is_within
from cloudless.core.storage.volume_locations import VolumeDirectory, VolumeShare
from cloudless.errors import CloudlessError
from cloudless.host import linux

DATA, MAPPED = "data", "mapped"
_MS_REMOUNT, _MS_BIND, _MS_PRIVATE = 32, 4096, 1 << 18
_UMOUNT_NOFOLLOW: Final = 8
_FULL_BYTES: Final = 16 * 2**20


@dataclass(frozen=True, slots=True)
class Timing:
    directory_s: float = 2.0  # between two checks
    share_s: float = 5.0
    refused_s: float = 300.0  # before a refused login is repeated with the same credentials
    secret_s: float = 30.0  # between two requests for the credentials, while a share fails
    answer_s: float = 10.0  # after which a check counts as unanswered


@dataclass(frozen=True, slots=True)
class Condition:
    error: str = ""  # why no replica may start
    absent: bool = False  # running replicas must stop too
    warning: str = ""


@dataclass(eq=False, kw_only=True)
class ExternalMount:
    """Mounts `place` at `directory/data`. `allow` returns a directory's real path if it may be used, and
    `credentials` a share's secret; both raise CloudlessError. `remember` stores a new `anchor`."""

    place: VolumeDirectory | VolumeShare
    directory: Path
    anchor: Anchor | None
    remember: Callable[[Anchor], None]
    allow: Callable[[VolumeDirectory | VolumeShare], str]
    credentials: Callable[[], Mapping[str, bytes]]
    timing: Timing
    is_current: bool  # a mount that an earlier agent left is of this place
    was_writable: bool  # running replicas may have it mounted so

    def __post_init__(self) -> None:
        """Initializes the state, and starts the thread that checks the mount."""
        self._condition: Condition | None = None
        self._changed = threading.Condition()
        self._began = self._ended = 0  # numbers of checks
        self._began_s = 0.0
        self._is_wanted = self._is_closed = False
        self._refused: tuple[Mapping[str, bytes], float, OSError] | None = None
        self._secret: tuple[Mapping[str, bytes], float] | None = None  # and when it was fetched
        self._login: Mapping[str, bytes] | None = None  # of the mount; None if an earlier agent made it
        threading.Thread(target=self._run, name=f"volume-{self.directory.name[:8]}", daemon=True).start()

    def condition(self) -> Condition | None:
        """Returns the latest condition, or None until the first check has ended or is overdue. Never blocks."""
        with self._changed:
            if self._began > self._ended and time.monotonic() - self._began_s > self.timing.answer_s:
                return self._unanswered()
            return self._condition

    def checked(self) -> Condition:
        """Returns the result of a check that begins after this call. Blocks for a bounded time."""
        with self._changed:
            wanted, self._is_wanted = self._began + 1, True
            self._changed.notify_all()
            if not self._changed.wait_for(lambda: self._ended >= wanted, self.timing.answer_s):
                return self._unanswered()
            return self._condition or Condition()

    def close(self) -> None:
        """Ends the checks, and leaves the mount. Never blocks."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()

    def _unanswered(self) -> Condition:
        """Returns the condition that says that the directory or share does not answer."""
        return Condition(f"{self.place} does not answer", absent=self._condition is not None and self._condition.absent)

    def _run(self) -> None:
        """Checks the mount at intervals or on demand, and publishes each result, until it is closed."""
        interval_s = self.timing.share_s if isinstance(self.place, VolumeShare) else self.timing.directory_s
        while not self._is_closed:
            with self._changed:
                self._began, self._began_s, self._is_wanted = self._began + 1, time.monotonic(), False
            found = self._check()
            with self._changed:
                self._condition, self._ended = found, self._began
                self._changed.notify_all()
                self._changed.wait_for(lambda: self._is_wanted or self._is_closed, interval_s)

    def _check(self) -> Condition:
        """Mounts the place if necessary, and returns its condition. Unmounts it if it is absent."""
        try:
            if not self.is_current:
                release(self.directory)
                self.is_current = True
                if self.was_writable and self.place.read_only:
                    raise Absent(f"{self.place} has become read-only, and is mounted again")
            try:
                real = self.allow(self.place)
            except CloudlessError as error:
                raise Absent(str(error)) from None
            if isinstance(self.place, VolumeShare):
                self._mount_share(self.place)
                return Condition(warning=self._space_warning())
            self._bind(real)
            return Condition(warning=self._space_warning() or _hidden_mounts(real))
        except Absent as error:
            release(self.directory)
            return Condition(error.strerror or "", absent=True)
        except OSError as error:
            return Condition(error.strerror or str(error))
        except CloudlessError as error:
            return Condition(str(error))

    def _bind(self, real: str) -> None:
        """Bind-mounts the directory unless it is mounted, and raises Absent if it has been replaced."""
        target = self.directory / DATA
        with anchors.opened(real, self.anchor) as (descriptor, anchor):
            if anchor != self.anchor:
                self.remember(anchor)
                self.anchor = anchor
            if not anchors.is_mounted(target):
                self._attach(lambda: linux.mount(f"/proc/self/fd/{descriptor}", target, flags=_MS_BIND))
                linux.mount("none", target, flags=_MS_PRIVATE)
                is_read_only = self.place.read_only or os.fstatvfs(descriptor).f_flag & os.ST_RDONLY
                flags = shares.MS_NOSUID | shares.MS_NODEV | (shares.MS_RDONLY if is_read_only else 0)
                linux.mount("none", target, flags=_MS_REMOUNT | _MS_BIND | flags)
            elif not os.path.samestat(os.fstat(descriptor), target.stat()):
                raise Absent(f"{real} was replaced, and is mounted again")

    def _mount_share(self, share: VolumeShare) -> None:
        """Mounts the share unless it is mounted; a recently refused login fails without a new attempt."""
        if anchors.is_mounted(self.directory / DATA):
            return
        self._login = credentials = self._credentials(share)
        if self._refused is not None and self._refused[0] == credentials and time.monotonic() < self._refused[1]:
            raise OSError(self._refused[2].errno, self._refused[2].strerror)
        try:
            self._attach(lambda: shares.mount(share, self.directory / DATA, credentials))
        except shares.LoginRefused as error:
            self._refused = credentials, time.monotonic() + self.timing.refused_s, error
            raise

    def _credentials(self, share: VolumeShare) -> Mapping[str, bytes]:
        """Returns the share's secret, which it caches for a while, or an empty mapping without one."""
        if share.secret and (self._secret is None or time.monotonic() - self._secret[1] > self.timing.secret_s):
            self._secret = self.credentials(), time.monotonic()
        return self._secret[0] if self._secret else {}

    def _attach(self, mount: Callable[[], None]) -> None:
        """Creates the mount point and runs `mount`. The point exists only while it is mounted, so nothing can write to
        it in place of the volume."""
        for directory in (self.directory.parent, self.directory, self.directory / DATA):
            directory.mkdir(mode=0o700, exist_ok=True)
        try:
            mount()
        except OSError:
            release(self.directory)
            raise
        if self._is_closed:  # the volume was deleted or changed while a slow server answered
            raise Absent("it is no longer assigned")

    def _space_warning(self) -> str:
        """Returns a warning if the mount is full or read-only. Raises Absent or OSError if it does not answer."""
        try:
            usage = os.statvfs(self.directory / DATA)
        except OSError as error:
            if error.errno == errno.ESTALE or isinstance(self.place, VolumeDirectory):
                raise Absent(f"cannot read {self.place}: {error.strerror}") from None
            if self.place.secret and self._credentials(self.place) != self._login:  # the kernel repeats the old login
                raise Absent(f"{self.place} does not answer, and is mounted again with its secret") from None
            raise OSError(error.errno, f"{self.place} does not answer: {error.strerror}") from None
        if self.place.read_only:
            return ""
        if usage.f_flag & os.ST_RDONLY:
            return f"the file system of {self.place} is read-only; see the node's kernel log, or set readOnly"
        return (
            f"the disk of {self.place} is full"
            if usage.f_blocks and usage.f_bavail * usage.f_frsize < _FULL_BYTES
            else ""
        )


def _hidden_mounts(real: str) -> str:
    """Returns a warning if another disk is mounted below the directory, where replicas do not see it."""
    below = sorted(mount.point for mount in anchors.mounts() if mount.point != real and is_within(mount.point, real))
    return f"replicas do not see the disk that is mounted at {below[0]}; give it a volume of its own" if below else ""


def release(directory: Path) -> None:
    """Unmounts a volume, and removes its mount points. It cannot remove a file. Idempotent."""
    for point in sorted(
        (mount.point for mount in anchors.mounts() if is_within(mount.point, str(directory))), reverse=True
    ):
        linux.libc.umount2(os.fsencode(point), linux.MNT_DETACH | _UMOUNT_NOFOLLOW)
    with contextlib.suppress(OSError):
        for name in os.listdir(directory / MAPPED):
            os.rmdir(directory / MAPPED / name)
    for path in (directory / MAPPED, directory / DATA, directory):
        with contextlib.suppress(OSError):
            path.rmdir()
