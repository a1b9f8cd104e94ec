"""Defines how a runtime fetches the secrets of a replica."""

from collections.abc import Awaitable, Callable, Iterable, Mapping

from cloudless.agent.runtime_api import Sandbox
from cloudless.errors import CloudlessError, FailedPrecondition

type ReadSecret = Callable[[str, str, str], Awaitable[Mapping[str, bytes]]]
"""The current values, by key, for a namespace, the name of a secret and the id of the replica that needs it. Raises
CloudlessError (SecretMissing, SecretUnavailable, SecretExpired, SecretWrongAudience, ...)."""


async def no_secrets(namespace: str, name: str, replica_id: str) -> Mapping[str, bytes]:
    """Raises FailedPrecondition: it is the ReadSecret of a runtime without a secret source."""
    raise FailedPrecondition(
        f"cannot fetch secret {namespace}/{name}: this runtime has no secret source", reason="SecretUnavailable"
    )


async def read_all(
    read_secret: ReadSecret, sandbox: Sandbox, references: Iterable[tuple[str, bool]]
) -> dict[str, Mapping[str, bytes]]:
    """Fetches secrets by name. `references`: names, each with whether it is optional. A missing optional secret is
    empty."""
    data: dict[str, Mapping[str, bytes]] = {}
    for name, optional in sorted(set(references)):  # a required reference sorts before an optional one
        try:
            if name not in data:
                data[name] = await read_secret(sandbox.namespace, name, sandbox.replica_id)
        except CloudlessError as error:
            if not optional or error.reason != "SecretMissing":
                raise
            data[name] = {}
    return data
