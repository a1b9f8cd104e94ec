"""Keeps the secrets of a process or module in its replica's memory directory, for the life of the replica.

MEMORY/secrets/<container>/<mountPath>/   the files of its secret volumes, readable by the container's group
MEMORY/variables/<container>.values       the values for its variables; written last, so it marks the container complete
MEMORY/variables/<container>.env          the expanded secret variables, which `launch.py` adds to the record's

Without a tmpfs, that directory is on the disk. The variables of a batch's user then go into no file: they are fetched
at each start, and only the environment of the batch's loop keeps them.
"""

import contextlib
import json
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cloudless.agent.runtime import batch_shell, bucket_variables, environment, sources
from cloudless.agent.runtime.process import memory, records
from cloudless.agent.runtime.process.state import Attempt, ReplicaDirectory
from cloudless.agent.runtime.secret_source import ReadSecret, read_all
from cloudless.agent.runtime_api import Sandbox
from cloudless.core import batch_variables
from cloudless.core.containers.references import environment_secrets
from cloudless.core.rules.file import relative_path_problem
from cloudless.core.rules.volume import mount_target
from cloudless.core.spec import Container, SecretVolume
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.host.trees import remove_tree
from cloudless.observe.redaction import SecretValues

DIRECTORY_VARIABLE: Final = "CLOUDLESS_SECRETS_DIR"
_FILES: Final = "secrets"
_VARIABLES: Final = "variables"


@dataclass(frozen=True, slots=True)
class Fetched:
    variables: Mapping[str, bytes] = field(repr=False)  # as `environment.secret_values` returns them
    files: Mapping[str, bytes] = field(repr=False)  # by relative path


def files_directory(in_memory: Path | str, container: str) -> Path:
    """Returns the root of a container's mount paths, given the replica's memory directory or its mount point."""
    return Path(in_memory, _FILES, container)


def volume_prefix(volume: str) -> str:
    """Returns the prefix of the keys under which a volume's values are stored among the variables."""
    return f"=volume/{volume}/"


class ReplicaSecrets:
    """Fetches and stores replicas' secrets. Calls for one replica must not overlap, except for `fetch`. `in_files`
    False is for images: the values of their volumes are kept with the variables, for `volumes.file_mounts`, and on the
    disk if the machine has no tmpfs."""

    def __init__(self, read_secret: ReadSecret, *, in_files: bool = True) -> None:
        self._in_files = in_files
        self._read_secret = read_secret
        self._redacted: dict[str, SecretValues] = {}  # by replica; redacted from messages while referenced here
        self._unstored: dict[str, SecretValues] = {}  # likewise, for the variables of a batch's user

    async def _read_to_store(
        self, sandbox: Sandbox, references: Sequence[tuple[str, bool]]
    ) -> dict[str, Mapping[str, bytes]]:
        """Fetches secrets as `read_all` does, but leaves the one empty that no file may have."""
        unstored = _unstored_secret(sandbox)
        others = (reference for reference in references if reference[0] != unstored)
        return {unstored: {}, **await read_all(self._read_secret, sandbox, others)}

    async def fetch_unstored(self, sandbox: Sandbox, container: Container) -> list[str]:
        """Returns `NAME=value` for the container's variables that no file may have. Raises as `ReadSecret` does."""
        name = _unstored_secret(sandbox)
        references = [(ref.name, ref.optional) for ref in environment_secrets(container) if ref.name == name]
        if not references:
            return []
        data = (await read_all(self._read_secret, sandbox, references))[name]
        self._unstored[sandbox.replica_id] = SecretValues(data.values(), replica=sandbox.replica_id)
        return [f"{key}={os.fsdecode(value)}" for key, value in data.items() if key.startswith(batch_variables.KEYS)]

    def adopt_unstored(self, replica_id: str, attempt: Attempt) -> None:
        """Redacts those variables from messages, if an earlier agent has started a batch's loop with them."""
        with contextlib.suppress(OSError):
            if values := batch_shell.sealed_variables(attempt.guest.pid):
                self._unstored[replica_id] = SecretValues(values.values(), replica=replica_id)

    async def fetch(self, sandbox: Sandbox, container: Container, folder: ReplicaDirectory) -> Fetched | None:
        """Fetches a container's secrets; returns None if it has them already, or needs none. Raises as `ReadSecret` and
        `environment.secret_values` do, and FailedPrecondition (FeatureMissing, SecretKeyMissing)."""
        if not self._in_files:
            return await self._fetch_values(sandbox, container, folder)
        volumes = _volumes(sandbox, container)
        references = [(ref.name, ref.optional) for ref in (*volumes.values(), *environment_secrets(container))]
        if not references or _values_file(folder, container.name) is not None:
            return None
        data = await self._read_to_store(sandbox, references)
        # A replica's bucket key may be on the disk: the node's key, which is there anyway, can fetch it.
        has_secrets = any(data[name] for name, _ in references if name != bucket_variables.SOURCE)
        if has_secrets and (problem := memory.problem()):
            raise FailedPrecondition(f"cannot keep secrets off the disk: {problem}", reason="FeatureMissing")
        files: dict[str, bytes] = {}
        for target, source in volumes.items():
            items = [(item.key, item.path) for item in source.items] or [(key, key) for key in data[source.name]]
            values = sources.selected(
                data[source.name],
                [key for key, _ in items],
                optional=source.optional,
                source=f"secret {sandbox.namespace}/{source.name}",
                reason="SecretKeyMissing",
            )
            files |= {f"{target}/{path}": values[key] for key, path in items if key in values}
        return Fetched(environment.secret_values(sandbox.namespace, container, data), files)

    async def _fetch_values(self, sandbox: Sandbox, container: Container, folder: ReplicaDirectory) -> Fetched | None:
        """Fetches the secrets of an image's container, with the values of its volumes among the variables."""
        from cloudless.agent.runtime.containerd.volumes import volume_files  # processes do not need that package

        volumes = sources.file_volumes(sandbox, container)
        wanted = [secret for volume in volumes for secret in sources.secrets_of(sandbox, volume)]
        wanted += ((ref.name, ref.optional) for ref in environment_secrets(container))
        if not wanted or _values_file(folder, container.name) is not None:
            return None
        data = await self._read_to_store(sandbox, wanted)
        values = dict(environment.secret_values(sandbox.namespace, container, data))
        for volume in volumes:
            found = volume_files.secret_values(sandbox.namespace, volume, data)
            values |= {volume_prefix(volume.name) + key: value for key, value in found.items()}
        return Fetched(values, {})

    def keep(
        self, folder: ReplicaDirectory, container: Container, fetched: Fetched, *, gid: int, by_path: bool
    ) -> None:
        """Stores fetched secrets in the replica's memory directory. `gid`: the container's group. `by_path`: the
        container reaches that directory as another user, without a mount. Idempotent. Blocks. Raises FailedPrecondition
        (StorageUnavailable), InvalidArgument (BadFileName)."""
        if _values_file(folder, container.name) is not None:
            return
        in_memory = memory.ensure(folder.path, other_user=by_path)
        try:
            if self._in_files:
                _write_files(files_directory(in_memory, container.name), container, fetched.files, gid=gid)
            (in_memory / _VARIABLES).mkdir(mode=0o700, exist_ok=True)
            values = json.dumps({slot: value.hex() for slot, value in fetched.variables.items()})
            records.write(in_memory / _VARIABLES / f"{container.name}.values", {"values": values})
        except OSError as error:
            what = f"cannot store the secrets of container {container.name} in memory: {error.strerror}"
            raise FailedPrecondition(what, reason="StorageUnavailable") from None
        self.adopt(folder)

    def variables(self, folder: ReplicaDirectory, container: str) -> Mapping[str, bytes]:
        """Returns the secret values for `environment.resolve`. Call after `keep`."""
        path = _values_file(folder, container)
        return {} if path is None else _read_values(path)

    def write_environment(self, folder: ReplicaDirectory, container: str, variables: Mapping[str, str]) -> Path:
        """Writes the secret variables to a file in memory for `launch.py`, and returns its path. Call after `keep`.
        Raises OSError."""
        values = _values_file(folder, container)
        if values is None:
            raise FailedPrecondition(f"the secrets of container {container} are gone", reason="SecretUnavailable")
        path = values.with_suffix(".env")
        records.write(path, {"env": [f"{name}={value}" for name, value in variables.items()]})
        return path

    def adopt(self, folder: ReplicaDirectory) -> None:
        """Redacts the replica's stored values from messages. Blocks."""
        if (in_memory := memory.find(folder.path)) is None:
            return
        values = [path.read_bytes() for path in (in_memory / _FILES).rglob("*") if path.is_file()]
        for path in (in_memory / _VARIABLES).glob("*.values"):
            values += _read_values(path).values()
        if values:
            self._redacted[folder.replica_id] = SecretValues(values, replica=folder.replica_id)

    def forget(self, replica_id: str) -> None:
        self._redacted.pop(replica_id, None)
        self._unstored.pop(replica_id, None)


def _unstored_secret(sandbox: Sandbox) -> str:
    """Returns the name of the secret with a batch's variables if its files would be on the disk, and otherwise ""."""
    batch = sandbox.spec.batch
    return batch_variables.secret_of(batch.workflow) if batch is not None and memory.problem() else ""


def _volumes(sandbox: Sandbox, container: Container) -> dict[str, SecretVolume]:
    """Returns the container's secret volumes, by mount path without the leading slash."""
    by_name = {volume.name: volume.secret for volume in sandbox.spec.volumes}
    mounts = ((mount_target(mount.mount_path)[1:], by_name.get(mount.name)) for mount in container.volume_mounts)
    return {target: source for target, source in mounts if source is not None}


def _values_file(folder: ReplicaDirectory, container: str) -> Path | None:
    """Returns the file with the container's stored secret values; None if it does not exist."""
    in_memory = memory.find(folder.path)
    path = None if in_memory is None else in_memory / _VARIABLES / f"{container}.values"
    return path if path is not None and path.exists() else None


def _read_values(path: Path) -> dict[str, bytes]:
    """Returns the secret values in the record file by slot, or nothing if there is no record."""
    stored = json.loads(records.one(records.read(path) or {}, "values", "{}"))
    return {slot: bytes.fromhex(value) for slot, value in stored.items()}


def _write_files(root: Path, container: Container, files: Mapping[str, bytes], *, gid: int) -> None:
    """Writes the files of secret volumes. The agent keeps owning them, so the program cannot plant a link among
    them."""
    targets = [mount_target(mount.mount_path)[1:] for mount in container.volume_mounts]
    if bad := next((path for path in (*targets, *files) if relative_path_problem(path)), None):
        raise InvalidArgument(f"{bad!r:.80} is not a valid file name", reason="BadFileName")
    root.parent.mkdir(exist_ok=True)
    root.parent.chmod(0o711)
    remove_tree(root, ignore_errors=True)  # left by a killed agent
    root.mkdir(mode=0o700)
    for directory in (*targets, *(os.path.dirname(path) for path in files)):
        (root / directory).mkdir(parents=True, exist_ok=True)
    for path, value in files.items():
        (root / path).write_bytes(value)
    for entry in root.rglob("*"):
        entry.chmod(0o755 if entry.is_dir() else 0o444)
    if gid != os.getegid():
        os.chown(root, -1, gid)
        root.chmod(0o750)
