"""Makes calls to the connected coordinator, outside the session's stream."""

import contextlib
from collections.abc import Callable, Mapping, Sequence

from cloudless.agent.images.reference import PullSecrets
from cloudless.agent.images.registries.credentials import SECRETS_UNAVAILABLE
from cloudless.agent.runtime import bucket_variables
from cloudless.agent.session.client import Session
from cloudless.agent.session.transport import Connection, GrpcStream
from cloudless.api.v1.session_pb2 import GetSecretDataResponse
from cloudless.core.syntax.registry_credentials import Credential
from cloudless.errors import DeadlineExceeded, FailedPrecondition, Unavailable

_REMEDY = "wait until a coordinator is reachable"


class CoordinatorCalls:
    """Calls the connected coordinator. Event loop only. `session` is a function, because the session needs the parts
    that make these calls."""

    def __init__(self, session: Callable[[], Session]) -> None:
        self._session = session

    def is_connected(self) -> bool:
        return self._session().connected

    def connection(self) -> Connection:
        """Returns the current session's connection. Raises Unavailable."""
        stream = self._session().stream
        if not isinstance(stream, GrpcStream):
            raise Unavailable("no coordinator is connected", reason="CoordinatorUnreachable")
        return stream.connection

    def connected_first(self, addresses: Sequence[str]) -> tuple[str, ...]:
        """Returns the addresses with that of the connected coordinator first."""
        with contextlib.suppress(Unavailable):
            return tuple(dict.fromkeys([self.connection().address, *addresses]))
        return tuple(addresses)

    async def held_images(self, references: Sequence[str]) -> Sequence[str]:
        """Asks the coordinator which of these images the fabric holds. Implements `AskHeld`."""
        return await self.connection().held_images(references)

    async def pull_credentials(self, secrets: PullSecrets) -> Mapping[str, Credential]:
        """Fetches registry credentials on every call, and never stores them. Implements `AskSecrets`."""
        try:
            return await self.connection().pull_credentials(secrets)
        except (Unavailable, DeadlineExceeded) as error:
            raise FailedPrecondition(
                f"the registry requires credentials, and pull secret {', '.join(secrets.names)} cannot be fetched from "
                f"a coordinator: {error.message}",
                reason=SECRETS_UNAVAILABLE,
                remedy=_REMEDY,
            ) from None

    async def secret_revisions(self, uses: Sequence[tuple[str, str, str]]) -> Sequence[int]:
        return await self.connection().secret_revisions(uses)

    async def secret(self, namespace: str, name: str, replica_id: str) -> GetSecretDataResponse:
        """Fetches a secret's data, or the access key of the replica's bucket. Raises as `ReadSecret` does."""
        of_bucket = name == bucket_variables.SOURCE
        try:
            if of_bucket:
                key = await self.connection().bucket_key(replica_id)
                return GetSecretDataResponse(data=bucket_variables.key_variables(*key), version=1)
            return await self.connection().secret(namespace, name, replica_id)
        except (Unavailable, DeadlineExceeded) as error:
            what = "the bucket's access key" if of_bucket else f"secret {namespace}/{name}"
            raise FailedPrecondition(
                f"cannot fetch {what} from a coordinator: {error.message}", reason="SecretUnavailable", remedy=_REMEDY
            ) from None
