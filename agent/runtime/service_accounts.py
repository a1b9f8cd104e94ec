"""Gives replicas with a service account their token, the trust bundle and a route to the API, and keeps these current.

The runtime provides a directory in memory. Its files `token`, `ca.crt` and `address` are replaced atomically, and are
all that a restarted agent needs to carry on.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.runtime.api_relay import HOST, ApiRelay
from cloudless.agent.runtime_api import Sandbox
from cloudless.aio.backoff import Backoff
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition, Unavailable
from cloudless.host.files import write_atomic
from cloudless.identity.credentials import Credentials
from cloudless.observe.redaction import SecretValues

CONTAINER_PATH: Final = "/var/run/secrets/cloudless/serviceaccount"
_RETRY_S: Final = 1.0
_UNAVAILABLE: Final = "ServiceAccountUnavailable"

log = structlog.get_logger(__name__)


@dataclass(frozen=True, slots=True)
class TokenSource:
    """Supplies tokens. `issue` returns a replica's new token and its lifetime in ms, or raises a CloudlessError."""

    issue: Callable[[str], Awaitable[tuple[str, int]]]
    credentials: Callable[[], Credentials]
    coordinators: Callable[[], Sequence[str]]


@dataclass(slots=True)
class _Account:
    directory: Path
    relay: ApiRelay
    network: int  # the inode of the replica's network namespace; 0: the host's
    address: str
    bundle: bytes = b""
    renewal: asyncio.Task[None] | None = None
    redacted: tuple[SecretValues, ...] = ()  # the two newest tokens


class ServiceAccounts:
    """Gives replicas the tokens of their service accounts, and renews them.

    `fabric` issues the tokens; without it, no replica gets one. Calls for one replica must not overlap.
    """

    def __init__(self, fabric: TokenSource | None = None) -> None:
        self.fabric = fabric
        self._accounts: dict[str, _Account] = {}  # by replica

    def outdated(self, sandbox: Sandbox) -> bool:
        """Returns whether `prepare` has work to do, as after a restart of the agent or a change of the trust bundle."""
        if not sandbox.spec.service_account or self.fabric is None:
            return False
        account = self._accounts.get(sandbox.replica_id)
        return account is None or account.renewal is None or account.bundle != self.fabric.credentials().bundle_pem

    async def prepare(self, replica_id: str, directory: Path, *, network_namespace: Path | None = None) -> None:
        """Starts a replica's API relay and token renewal, and writes its files. Idempotent. Needs a coordinator only if
        the directory has no token yet. Raises FailedPrecondition (ServiceAccountUnavailable), NotFound
        (ServiceAccountMissing), PermissionDenied."""
        fabric = self._fabric()
        try:
            network = _inode(network_namespace)
            account = self._accounts.get(replica_id)
            if account is None or (account.network, account.directory) != (network, directory):
                self.release(replica_id)
                relay = ApiRelay(fabric.coordinators)
                port = await relay.listen(network_namespace, _earlier_port(directory))
                account = self._accounts[replica_id] = _Account(directory, relay, network, f"{HOST}:{port}")
            if (bundle := fabric.credentials().bundle_pem) != account.bundle:
                write_atomic(directory / "address", account.address.encode(), mode=0o444)
                write_atomic(directory / "ca.crt", bundle, mode=0o444)
                account.bundle = bundle
            if account.renewal is None:
                delay_s = 0.0 if (directory / "token").exists() else await self._renew(replica_id, account)
                account.renewal = asyncio.create_task(self._keep(replica_id, account, delay_s), name="token-renewal")
        except OSError as error:
            raise FailedPrecondition(f"cannot set up the service account: {error}", reason=_UNAVAILABLE) from None

    def variables(self, sandbox: Sandbox, path: str) -> dict[str, str]:
        """Returns the variables for `contexts.select`; empty unless prepared. `path`: where the replica sees its
        directory."""
        account = self._accounts.get(sandbox.replica_id)
        if account is None:
            return {}
        return {
            "CLOUDLESS_API": account.address,
            "CLOUDLESS_TOKEN_FILE": f"{path}/token",
            "CLOUDLESS_CA_FILE": f"{path}/ca.crt",
            "CLOUDLESS_TRUST_DOMAIN": self._fabric().credentials().trust_domain,
            "CLOUDLESS_NAMESPACE": sandbox.namespace,
        }

    def release(self, replica_id: str) -> None:
        """Ends the relay and the renewal. The runtime removes the directory."""
        if (account := self._accounts.pop(replica_id, None)) is not None:
            account.relay.close()
            if account.renewal is not None:
                account.renewal.cancel()

    def close(self) -> None:
        """Releases the service accounts of all replicas."""
        for replica_id in tuple(self._accounts):
            self.release(replica_id)

    def _fabric(self) -> TokenSource:
        """Returns the source of service account tokens, or raises an error if there is none."""
        if self.fabric is None:
            raise FailedPrecondition("this runtime has no source of service account tokens", reason=_UNAVAILABLE)
        return self.fabric

    async def _renew(self, replica_id: str, account: _Account) -> float:
        """Fetches and writes a new token, and returns the seconds until the next renewal."""
        try:
            token, ttl_ms = await self._fabric().issue(replica_id)
        except (Unavailable, DeadlineExceeded) as error:
            raise FailedPrecondition(
                f"cannot fetch the service account token from a coordinator: {error.message}",
                reason=_UNAVAILABLE,
                remedy="wait until a coordinator is reachable",
            ) from None
        secret = SecretValues([token.rpartition("_")[2].encode()], replica=replica_id)
        account.redacted = (*account.redacted[-1:], secret)
        write_atomic(account.directory / "token", token.encode(), mode=0o444)
        return max(ttl_ms / 2000, _RETRY_S)

    async def _keep(self, replica_id: str, account: _Account, delay_s: float) -> None:
        """Renews a replica's token after `delay_s`, and from then on until cancelled, with backoff after failures."""
        backoff = Backoff(first_s=_RETRY_S, max_s=10.0)
        while True:
            await asyncio.sleep(delay_s)
            try:
                delay_s = await self._renew(replica_id, account)
                backoff.reset()
            except (CloudlessError, OSError) as error:
                if not backoff.failures:
                    log.warning("replica.token_not_renewed", replica=replica_id, cause=str(error))
                delay_s = backoff.fail()


def _inode(network_namespace: Path | None) -> int:
    return 0 if network_namespace is None else network_namespace.stat().st_ino


def _earlier_port(directory: Path) -> int:
    """Returns the relay port that was given to running programs; 0 if there is none."""
    with contextlib.suppress(FileNotFoundError, ValueError):
        return int((directory / "address").read_text().rpartition(":")[2])
    return 0
