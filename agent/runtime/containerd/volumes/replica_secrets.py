"""Fetches the secrets of a container's volumes and variables, and keeps them in memory for the life of its replica."""

import asyncio
from collections.abc import Mapping

from cloudless.agent.runtime import environment, sources
from cloudless.agent.runtime.containerd.volumes import volume_files
from cloudless.agent.runtime.containerd.volumes.storage import VARIABLES, VOLUMES, Storage
from cloudless.agent.runtime.secret_source import ReadSecret, read_all
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.containers.references import environment_secrets
from cloudless.core.spec import Container
from cloudless.errors import FailedPrecondition

# Keyed by (VOLUMES, volume name) or (VARIABLES, container name).
type Fetched = Mapping[tuple[str, str], Mapping[str, bytes]]


class ReplicaSecrets:
    def __init__(self, storage: Storage, read_secret: ReadSecret) -> None:
        self._storage = storage
        self._read_secret = read_secret

    async def fetch(self, sandbox: Sandbox, container: Container) -> Fetched:
        """Fetches the container's secrets that the replica lacks. A replica keeps the values that it started with, so
        it needs no coordinator for a restart. Raises as `ReadSecret` and `environment.secret_values` do."""
        replica, namespace = sandbox.replica_id, sandbox.namespace
        fetched = {}
        for volume in sources.file_volumes(sandbox, container):
            wanted = sources.secrets_of(sandbox, volume)
            if wanted and await asyncio.to_thread(self._storage.secret, replica, volume.name) is None:
                data = await read_all(self._read_secret, sandbox, wanted)
                fetched[VOLUMES, volume.name] = volume_files.secret_values(namespace, volume, data)
        references = [(ref.name, ref.optional) for ref in environment_secrets(container)]
        if (
            references
            and await asyncio.to_thread(self._storage.secret, replica, container.name, kind=VARIABLES) is None
        ):
            data = await read_all(self._read_secret, sandbox, references)
            fetched[VARIABLES, container.name] = environment.secret_values(namespace, container, data)
        return fetched

    async def keep(self, replica_id: str, fetched: Fetched) -> None:
        """Stores the fetched secret values in the replica's storage."""
        for (kind, name), values in fetched.items():
            await asyncio.to_thread(self._storage.keep_secret, replica_id, name, values, kind=kind)

    async def variables(self, replica_id: str, container: Container) -> Mapping[str, bytes]:
        """Returns the secret values for `environment.resolve`. Raises FailedPrecondition (SecretUnavailable) before
        `keep`."""
        if not any(environment_secrets(container)):
            return {}
        values = await asyncio.to_thread(self._storage.secret_values, replica_id, container.name, kind=VARIABLES)
        if values is None:
            what = "the secrets for the container's environment are not available"
            raise FailedPrecondition(what, reason="SecretUnavailable")
        return values
