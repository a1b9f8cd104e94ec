"""Manages replica storage: ephemeral volumes, size-limited writable layers, and injected files.

A replica's storage is in one directory that is removed with it, apart from what is set aside for its successor.
Storage with a limit is a separate file system in a sparse file, mounted from a loop device. The kernel rejects any
write beyond the limit (ENOSPC), and the file uses only as much disk as was written. Unlike project quotas, this works
on any file system. A device without loop devices uses plain directories and measures them periodically (`over_limit`).
"""

import contextlib
import functools
import hashlib
import os
import secrets
import shutil
import subprocess
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cloudless.agent.rootless import host as host_network
from cloudless.core.containers.references import secret_sources
from cloudless.core.rules.file import relative_path_problem
from cloudless.core.spec import Volume
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.host import linux
from cloudless.host.commands import run_command
from cloudless.host.files import put_in_place, sync_directory
from cloudless.host.trees import empty_tree, remove_tree
from cloudless.observe.redaction import SecretValues

# No journal, which would take much of a small limit. The file system is checked instead before it is mounted again.
_MAKE: Final = ("mkfs.ext4", "-q", "-F", "-m", "0", "-O", "^has_journal,^resize_inode")
_MAKE_OPTIONS: Final = ("-E", "lazy_itable_init=1,nodiscard")
_TIMEOUT_S: Final = 30

_run = functools.partial(run_command, timeout_s=_TIMEOUT_S)


def why_no_limits() -> str:
    """Returns why this machine's kernel cannot enforce storage limits; empty if it can."""
    if host_network.is_rootless():
        return "a rootless node cannot use loop devices"
    for program in (_MAKE[0], "mount"):
        if shutil.which(program) is None:
            return f"{program} is not installed"
    if not os.access("/dev/loop-control", os.R_OK | os.W_OK):
        return "/dev/loop-control is missing or not accessible to the agent"
    with contextlib.suppress(OSError):
        kinds = {line.split()[-1] for line in Path("/proc/filesystems").read_text().splitlines() if line.strip()}
        return "" if "ext4" in kinds else "the kernel has no ext4"
    return "/proc is not mounted"


# The in-memory directories: for secret volumes, and for the secrets in a container's environment.
VOLUMES: Final = "secrets"
VARIABLES: Final = "variables"
_ACCOUNT: Final = "account"
_KEPT: Final = ".kept"  # has a directory for each id of files that are set aside
_LASTING: Final = ("layers", "volumes", "seeded")  # the parts of a replica's storage that can be set aside


class Storage:
    """Manages all replica storage, under `root`. Blocks on the disk: call it in a thread. Calls for one replica must
    not overlap."""

    def __init__(self, root: Path) -> None:
        self._root = Path(os.path.realpath(root))
        self._redacted: dict[str, SecretValues] = {}  # by replica; redacted from messages while referenced here

    def volume(
        self, replica_id: str, name: str, *, size_bytes: int, owner: int = 0, mode: int = 0, memory: bool = False
    ) -> Path:
        """Returns a volume's directory, creating it empty with this mode if it does not exist. `size_bytes` 0: no
        limit. `owner`: its initial user and group. `mode` 0: world-writable. `memory`: it is a tmpfs. Idempotent.
        Raises InvalidArgument for an invalid name, FailedPrecondition (StorageUnavailable)."""
        folder, marker = self._named(replica_id, "volumes", name), self.seed_marker(replica_id, name)
        new = not os.path.ismount(folder) if memory else not folder.exists()
        self._folder(folder, 0 if memory else size_bytes)
        if memory and new:
            try:
                marker.unlink(missing_ok=True)  # a reboot has emptied the volume
                size = f",size={size_bytes}" if size_bytes else ""
                _run("mount", "-t", "tmpfs", "-o", f"nosuid,nodev,mode={mode or 0o1777:o}{size}", "tmpfs", str(folder))
            except OSError as error:
                raise _unavailable(folder, error) from None
        elif not memory and (new or size_bytes) and not marker.exists():
            folder.chmod(mode or 0o777)
        if owner and folder.stat().st_uid == 0:
            os.chown(folder, owner, owner)
        return folder

    def image_volume(self, replica_id: str, container: str, path: str, *, owner: int) -> tuple[Path, Path]:
        """Creates and returns the directory for the image's VOLUME at `path`, with the path of its seed marker. It is
        inside the container's `layer`, so that one limit covers both; call `layer` first. Idempotent. Raises as
        `volume` does."""
        name = hashlib.sha256(path.encode(errors="surrogatepass")).hexdigest()[:32]
        folder = self._root / replica_id / "layers" / container / "volumes" / name
        marker = self.seed_marker(replica_id, f"{container}.{name}")
        self._folder(folder.parent.parent, 0)
        self._folder(folder, 0)
        if not marker.exists():
            folder.chmod(0o755)
            os.chown(folder, owner, owner)
        return folder, marker

    def has_image_volumes(self, replica_id: str, container: str) -> bool:
        return (self._root / replica_id / "layers" / container / "volumes").exists()

    def seed_marker(self, replica_id: str, name: str) -> Path:
        """Returns the path of the file that exists once a volume has been filled from an image. No container can reach
        it."""
        return self._root / replica_id / "seeded" / name

    def tree(self, replica_id: str, volume: Volume, use: str) -> Path:
        """Returns the directory for one use of a file volume; its parent exists. For a volume with secrets it is on the
        tmpfs of `keep_secret`, which must be called first. Raises as `volume` does."""
        if secret_sources(volume):
            folder = self._named(replica_id, VOLUMES, volume.name)
            if not os.path.ismount(folder):
                raise FailedPrecondition(
                    f"the secret of volume {volume.name} is not available", reason="SecretUnavailable"
                )
        else:
            folder = self._named(replica_id, "configs", volume.name)
            self._folder(folder, 0)
        return folder / f"mount-{use}"

    def secret(self, replica_id: str, name: str, *, kind: str = VOLUMES) -> Path | None:
        """Returns the directory with the files given to `keep_secret` for a volume or for a container's variables; None
        if it does not exist."""
        return _find_content_directory(self._named(replica_id, kind, name))

    def secret_values(self, replica_id: str, name: str, *, kind: str = VOLUMES) -> dict[str, bytes] | None:
        """Returns the values given to `keep_secret`; None if they are not stored."""
        content = self.secret(replica_id, name, kind=kind)
        return None if content is None else _read(content)

    def keep_secret(self, replica_id: str, name: str, files: Mapping[str, bytes], *, kind: str = VOLUMES) -> None:
        """Stores these files in memory atomically, until the replica is removed or the device reboots. Files already
        stored for another container of the replica are kept. Raises as `volume` does."""
        folder = self._named(replica_id, kind, name)
        if _find_content_directory(folder) is not None:
            return
        self._folder(folder, 0)
        try:
            if not os.path.ismount(folder):
                _mount_memory(folder)
        except OSError as error:
            raise _unavailable(folder, error) from None
        _fill(folder, files)
        self._redact_secrets(replica_id)

    def account(self, replica_id: str) -> Path:
        """Creates and returns the in-memory directory for the service account's files. Idempotent. Raises as `volume`
        does."""
        self.keep_secret(replica_id, _ACCOUNT, {}, kind=_ACCOUNT)
        directory = self.secret(replica_id, _ACCOUNT, kind=_ACCOUNT)
        assert directory is not None
        return directory

    def adopt_secrets(self) -> None:
        """Redacts from messages the secrets that an earlier agent stored for its replicas."""
        for replica_id in self.known():
            self._redact_secrets(replica_id)

    def _redact_secrets(self, replica_id: str) -> None:
        """Registers the values of the replica's stored secrets for redaction."""
        own = self._root / replica_id
        contents = [content for kind in (VOLUMES, VARIABLES) for content in own.glob(f"{kind}/*/{_CONTENT}*")]
        values = [value for content in contents for value in _read(content).values()]
        if values:
            self._redacted[replica_id] = SecretValues(values, replica=replica_id)

    def layer(self, replica_id: str, container: str, *, size_bytes: int, keep: bool = False) -> Path:
        """Prepares and returns the writable directory of a container's next attempt. Without `keep` it is empty, except
        for the image's volumes. The previous attempt must have ended. Raises
        FailedPrecondition(reason="StorageUnavailable")."""
        folder = self._root / replica_id / "layers" / container
        if keep:
            self._folder(folder, size_bytes)
            return folder
        markers = self.seed_marker(replica_id, f"{container}.*")
        if not any(markers.parent.glob(markers.name)):
            _remove(folder)
        self._folder(folder, size_bytes)
        try:
            for entry in folder.iterdir():
                if entry.name != "volumes":
                    remove_tree(entry) if entry.is_dir() and not entry.is_symlink() else entry.unlink()
        except OSError as error:
            raise _unavailable(folder, error) from None
        return folder

    def over_limit(self, replica_id: str, *, layers: Mapping[str, int], volumes: Mapping[str, int]) -> str:
        """Describes the storage that exceeds its limit in bytes; empty if none does. Measures only storage without a
        kernel limit, in time proportional to the number of files. Deleted files that are still open do not count."""
        for kind, limits, what in (
            ("layers", layers, "the root file system of container"),
            ("volumes", volumes, "the volume"),
        ):
            for name, limit in limits.items():
                folder = self._root / replica_id / kind / name
                if not limit or not folder.is_dir() or os.path.ismount(folder):
                    continue
                if (used := _used_bytes(folder)) > limit:
                    return f"{what} {name} uses {used / 2**20:.1f}Mi, and its limit is {limit / 2**20:.1f}Mi"
        return ""

    def directory(self, replica_id: str) -> Path:
        return self._root / replica_id

    def known(self) -> set[str]:
        """Returns the ids of the replicas that have any storage here."""
        return set(os.listdir(self._root)) - {_KEPT} if self._root.is_dir() else set()

    def kept(self) -> set[str]:
        """Returns the ids of the files that are set aside."""
        return {directory.name for directory in self._root.glob(f"{_KEPT}/*")}

    def set_aside(self, replica_id: str, files_id: str) -> None:
        """Moves the replica's layers and ephemeral volumes out of its storage. Idempotent. Raises OSError."""
        own = self._root / replica_id
        for folder in (*own.glob("layers/*"), *own.glob("volumes/*")):
            _unmount(folder)
        _move(own, self._root / _KEPT / files_id)

    def take_over(self, replica_id: str, files_id: str) -> None:
        """Moves the files that were set aside, if any, into the replica's storage. Raises as `volume` does."""
        try:
            _move(self._root / _KEPT / files_id, self._root / replica_id)
        except OSError as error:
            raise _unavailable(self._root / replica_id, error) from None

    def discard(self, files_id: str) -> None:
        remove_tree(self._root / _KEPT / files_id, ignore_errors=True)

    def remove(self, replica_id: str) -> None:
        """Deletes the replica's storage. Idempotent."""
        own = self._root / replica_id
        for kind in ("layers", "volumes", "configs", VOLUMES, VARIABLES, _ACCOUNT):
            if (own / kind).is_dir():
                for name in {entry.removesuffix(_SUFFIX) for entry in os.listdir(own / kind)}:
                    _remove(own / kind / name)
        remove_tree(own, ignore_errors=True)
        self._redacted.pop(replica_id, None)

    def remove_all(self) -> None:
        """Removes the storage of every replica, and then the root directory if it is empty."""
        for replica_id in self.known():
            self.remove(replica_id)
        remove_tree(self._root / _KEPT, ignore_errors=True)
        with contextlib.suppress(OSError):
            self._root.rmdir()

    def _folder(self, folder: Path, size_bytes: int) -> None:
        """Creates the directory and, if it has a size and the kernel allows, mounts a file system of that size
        there."""
        try:
            for directory in (self._root, folder.parent.parent, folder.parent, folder):
                directory.mkdir(parents=True, exist_ok=True, mode=0o711)
            if size_bytes and not os.path.ismount(folder) and not why_no_limits():
                _mount(folder, size_bytes)
        except OSError as error:
            raise _unavailable(folder, error) from None

    def _named(self, replica_id: str, kind: str, name: str) -> Path:
        """Returns the path of a replica's named volume. Raises InvalidArgument unless the name is a DNS label."""
        if not is_dns_label(name):
            raise InvalidArgument(f"{name!r:.80} is not a valid volume name", reason="UnknownVolume")
        return self._root / replica_id / kind / name


_SUFFIX: Final = ".img"
# The prefix of a volume's content directory, which exists only once it is complete. For user namespaces, its parents
# must be traversable by all users (but not listable), so a random suffix protects it.
_CONTENT: Final = "files-"
# A cap, not an allocation. It must fit the largest environment as files, and as JSON for the container and each
# starting exec. JSON escapes one byte as up to six.
_SECRET_BYTES_MAX: Final = 32 * 2**20


def empty(folder: Path) -> None:
    """Deletes a directory's contents recursively, without following links. Raises OSError."""
    empty_tree(folder)


def mark(marker: Path) -> None:
    """Creates an empty file that survives a power cut. Raises OSError."""
    marker.parent.mkdir(exist_ok=True, mode=0o700)
    partial = marker.with_name(".partial")
    partial.touch()
    put_in_place(partial, marker)
    sync_directory(marker.parent.parent)


def _unavailable(folder: Path, error: OSError) -> FailedPrecondition:
    """Returns the `StorageUnavailable` error for the directory."""
    return FailedPrecondition(f"cannot allocate storage at {folder}: {error.strerror}", reason="StorageUnavailable")


def _find_content_directory(folder: Path) -> Path | None:
    return next(folder.glob(f"{_CONTENT}*"), None)


def _read(content: Path) -> dict[str, bytes]:
    """Returns the contents of all files below the directory by relative path."""
    return {file.relative_to(content).as_posix(): file.read_bytes() for file in content.rglob("*") if file.is_file()}


def _fill(folder: Path, files: Mapping[str, bytes]) -> None:
    """Atomically creates the content directory with these files."""
    suffix = secrets.token_hex(16)
    partial, content = folder / f"partial-{suffix}", folder / f"{_CONTENT}{suffix}"
    try:
        for left in folder.glob("partial-*"):  # left by a killed agent
            remove_tree(left, ignore_errors=True)
        partial.mkdir(mode=0o700)
        for name, data in files.items():
            if relative_path_problem(name):
                raise InvalidArgument(f"{name!r:.80} is not a valid file name", reason="BadFileName")
            (partial / name).parent.mkdir(parents=True, exist_ok=True)
            (partial / name).write_bytes(data)
            (partial / name).chmod(0o444)
        partial.chmod(0o755)
        put_in_place(partial, content)
    except OSError as error:
        raise _unavailable(folder, error) from None


def _mount_memory(folder: Path) -> None:
    """Mounts a tmpfs, with swapping disabled if the kernel supports that (Linux 6.4)."""
    options = f"size={_SECRET_BYTES_MAX},mode=0711,nosuid,nodev"
    try:
        _run("mount", "-t", "tmpfs", "-o", f"{options},noswap", "tmpfs", str(folder))
    except OSError:
        _run("mount", "-t", "tmpfs", "-o", options, "tmpfs", str(folder))


def _mount(folder: Path, size_bytes: int) -> None:
    """Mounts an ext4 image of this size at `folder`, creating the sparse image file first if needed."""
    image = folder.with_name(folder.name + _SUFFIX)
    if not image.exists():
        # Renamed only when complete, as the agent may be killed at any time.
        partial = folder.with_name(folder.name + ".partial" + _SUFFIX)
        with partial.open("wb") as file:
            file.truncate(size_bytes)
        _run(*_MAKE, *_MAKE_OPTIONS, str(partial))
        put_in_place(partial, image)
    else:
        _run("e2fsck", "-y", str(image), accepted=(0, 1, 2))  # does nothing if it was unmounted cleanly
    _run("mount", "-t", "ext4", "-o", "loop,nosuid,nodev,noatime", str(image), str(folder))
    with contextlib.suppress(OSError):
        (folder / "lost+found").rmdir()


def _used_bytes(folder: Path) -> int:
    """Returns a directory's disk usage; 0 if unknown. Uses du, because a container's files cannot confuse it or lead it
    outside the directory."""
    command = ("du", "-skx", "--", str(folder))
    try:
        done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=_TIMEOUT_S)
    except subprocess.TimeoutExpired, OSError:
        return 0
    words = done.stdout.split()  # du also prints a total if a file vanished during the scan
    return int(words[0]) * 1024 if words and words[0].isdecimal() else 0


def _move(source: Path, target: Path) -> None:
    """Moves the lasting parts of one storage directory to another, durably."""
    for part in (part for part in _LASTING if (source / part).exists() and not (target / part).exists()):
        target.mkdir(parents=True, exist_ok=True, mode=0o711)
        (source / part).rename(target / part)
        sync_directory(target)


def _unmount(folder: Path) -> None:
    """Unmounts a directory, if it is mounted. The loop device is released with its last mount."""
    while os.path.ismount(folder):
        if linux.libc.umount2(os.fsencode(folder), 0) != 0:
            linux.checked(linux.libc.umount2(os.fsencode(folder), linux.MNT_DETACH), str(folder))


def _remove(folder: Path) -> None:
    """Unmounts and removes a directory."""
    _unmount(folder)
    folder.with_name(folder.name + _SUFFIX).unlink(missing_ok=True)
    remove_tree(folder, ignore_errors=True)
