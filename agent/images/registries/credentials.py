"""Looks up this node's credentials for a registry.

`Credentials` is the interface. It tries the workload's pull secrets, then the node's credentials file. Pull secrets are
fetched from a coordinator when a registry requires them. Secrets are held only in memory and never appear in a repr,
log line or error.
"""

import os
import stat
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Final, Protocol

from cloudless.agent.images.reference import PullSecrets
from cloudless.core.syntax import registry_credentials as registries
from cloudless.core.syntax.registry_credentials import CONFIG_BYTES_MAX, Credential
from cloudless.errors import FailedPrecondition

SECRET_MISSING: Final = "SecretMissing"  # noqa: S105 (a reason: the workload names a missing secret)
SECRETS_UNAVAILABLE: Final = "CredentialsUnavailable"  # the secrets are on a coordinator, and none is reachable

type AskSecrets = Callable[[PullSecrets], Awaitable[Mapping[str, Credential]]]
"""Fetches the credentials in these secrets from a coordinator, by registry. Raises CloudlessError (SecretMissing,
CredentialsUnavailable, ...)."""


class Credentials(Protocol):
    async def find(self, registry: str, repository: str, secrets: PullSecrets | None = None) -> Credential | None:
        """Returns the credential for `registry`, as named in a reference or mirror setting, for a caller with these
        secrets; None means anonymous. Raises FailedPrecondition (CredentialsExposed, BadCredentials), which never
        contains the secret, and the errors of `AskSecrets`."""
        ...


class Anonymous:
    async def find(self, registry: str, repository: str, secrets: PullSecrets | None = None) -> Credential | None:
        return None


class FileCredentials:
    """Reads credentials from a file as `docker login` writes it: `{"auths": {"ghcr.io": {"auth": "<base64 of
    name:password>"}}}`. A key may include a path (`ghcr.io/team`), and the longest match is used. The file is reloaded
    when it changes."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._read_at: tuple[int, int, int] | None = None
        self._known: Mapping[str, Credential] = {}

    async def find(self, registry: str, repository: str, secrets: PullSecrets | None = None) -> Credential | None:
        """Reloads the credentials file if it has changed, and returns the matching credential or None."""
        self._refresh()
        return registries.find(self._known, registry, repository)

    def _refresh(self) -> None:
        """Reloads the file if it has changed; raises if it is exposed to others, unreadable or invalid."""
        try:
            with self._path.open("rb") as file:
                status = os.fstat(file.fileno())
                if status.st_mode & (stat.S_IRWXG | stat.S_IRWXO) or status.st_uid not in (0, os.geteuid()):
                    raise FailedPrecondition(
                        f"other users can read or write the credentials in {self._path}",
                        reason="CredentialsExposed",
                        remedy=f"chmod 600 {self._path}, and make the agent's user its owner",
                    )
                seen = (status.st_ino, status.st_mtime_ns, status.st_size)
                if seen == self._read_at:
                    return
                data = file.read(CONFIG_BYTES_MAX + 1)
        except OSError as error:
            raise FailedPrecondition(
                f"cannot read the credentials in {self._path}: {error.strerror}", reason="BadCredentials"
            ) from None
        known = registries.parse(data)
        if known is None:
            raise FailedPrecondition(
                f"cannot parse the credentials in {self._path}",
                reason="BadCredentials",
                remedy='write {"auths": {REGISTRY: {"auth": BASE64}}}, as `docker login` does',
            )
        self._known, self._read_at = known, seen


class WorkloadCredentials:
    """Finds the workload's credentials, or the node's if the workload has none for the registry."""

    def __init__(self, ask: AskSecrets, node: Credentials) -> None:
        self._ask = ask
        self._node = node

    async def find(self, registry: str, repository: str, secrets: PullSecrets | None = None) -> Credential | None:
        """Returns the matching credential from the workload's pull secrets, or else the node's, or None."""
        if secrets is not None:
            found = registries.find(await self._ask(secrets), registry, repository)
            if found is not None:
                return found
        return await self._node.find(registry, repository)
