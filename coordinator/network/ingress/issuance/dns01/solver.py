"""Creates, awaits and removes the TXT records of challenges, on the leader."""

import asyncio
import contextlib
import dataclasses
import json
import os
import signal
import sys
from collections import defaultdict
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.network.ingress.issuance.dns01 import records, updater
from cloudless.coordinator.network.ingress.issuance.dns01.change import Change
from cloudless.coordinator.network.ingress.issuance.dns01.lookup import Lookup
from cloudless.coordinator.network.ingress.issuance.failure import AcmeFailure
from cloudless.coordinator.rpc.backend import Backend
from cloudless.core.access.certificate import NAMESPACE, ChallengeRecord, HostCertificate
from cloudless.core.replacing import replace
from cloudless.core.secret import SecretRecord, is_expired

_ONE_VALUE: Final = ("duckdns",)  # providers with a single TXT value for a domain and all names below it
_INHERITED: Final = ("_PROXY", "PATH", "SSL_CERT_FILE", "SSL_CERT_DIR", "_CA_BUNDLE")  # endings of variables' names

log = structlog.get_logger(__name__)


class DnsSolver:
    """Runs the steps of DNS-01 challenges. Each stores its result with `put`, and returns False if it must be repeated
    after a delay."""

    def __init__(self, backend: Backend, put: Callable[[HostCertificate], Awaitable[None]]) -> None:
        self._backend, self._put, self._config = backend, put, backend.config.acme
        self._lookup = Lookup(self._config.dns_resolvers)
        # By secret. Many providers rewrite a whole record set or zone, so concurrent changes would be lost.
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)

    async def publish(self, certificate: HostCertificate) -> bool:
        """Stores the order's TXT record, and then creates it at the provider. Raises AcmeFailure."""
        assert certificate.order is not None
        secret = self._config.dns_domains[records.domain_of(certificate.host, self._config.dns_domains)]
        record = ChallengeRecord(await self._lookup.record_name(certificate.host), certificate.order.dns_value, secret)
        async with self._locks[secret]:
            if self._options(secret).get("provider") in _ONE_VALUE and self._is_in_use(secret):
                return False
            await self._put(records.put(certificate, record))
            await self._change(record, add=True)
            at_ms = self._backend.store.now_ms() + self._config.dns_timeout_ms
            await self._put(records.put(certificate, replace(record, validate_at_ms=at_ms)))
        return True

    async def check(self, certificate: HostCertificate) -> bool:
        """Returns whether the TXT record is visible in the DNS, and if so schedules its validation."""
        record = records.current(certificate)
        assert record is not None
        if not await self._lookup.is_visible(record.name, record.value):
            return False
        at_ms = self._backend.store.now_ms() + self._config.dns_delay_ms
        await self._put(records.put(certificate, replace(record, validate_at_ms=at_ms, visible=True)))
        return True

    async def remove(self, certificate: HostCertificate) -> bool:
        """Removes the next stale TXT record at the provider, stores the outcome, and returns true."""
        record = records.next_stale(certificate)
        assert record is not None
        try:
            async with self._locks[record.secret]:
                await self._change(record, add=False)
        except AcmeFailure as failure:
            log.warning("certificate.record_not_removed", host=certificate.host, cause=failure.message)
            await self._put(records.not_removed(certificate, record, now_ms=self._backend.store.now_ms()))
        else:
            await self._put(records.without(certificate, record))
        return True

    def _is_in_use(self, secret: str) -> bool:
        """Returns whether any host has a published TXT record that uses this provider secret."""
        hosts = self._backend.state.table(HostCertificate).values()
        return any(record.secret == secret and record.validate_at_ms for host in hosts for record in host.dns_records)

    def _options(self, secret: str) -> dict[str, str]:
        """Decrypts the secret and returns its entries as the DNS provider's options."""
        found = self._backend.state.table(SecretRecord).get((NAMESPACE, secret))
        if found is None or is_expired(found.secret, now_ms=self._backend.store.now_ms()):
            raise AcmeFailure(f"secret {NAMESPACE}/{secret} is missing or has expired", "write it again")
        data = Envelope.of(self._backend.keyring).open(found)
        return {name.replace("-", "_"): value.decode(errors="replace").strip() for name, value in data.items()}

    async def _zones(self, name: str) -> list[str]:
        """Returns the zones that may contain the name, the likeliest first. With split DNS, the resolver's zone may not
        be the provider's, so the configured domain and its parents follow."""
        domain = records.domain_of(name, self._config.dns_domains) or name.partition(".")[2]
        return list(dict.fromkeys(filter(None, (await self._lookup.zone(name), *records.suffixes(domain)))))

    async def _change(self, record: ChallengeRecord, *, add: bool) -> None:
        """Creates or removes the TXT record through the updater process, or raises AcmeFailure."""
        options = self._options(record.secret)
        zone = options.get("zone", "").lower().rstrip(".")
        zones = [zone] if zone in records.suffixes(record.name) else await self._zones(record.name)
        if cause := await run_updater(Change(add, record.name, record.value, zones, options)):
            raise AcmeFailure(
                f"cannot {'create' if add else 'remove'} the TXT record {record.name}: {cause}",
                f"check secret {record.secret} in the namespace {NAMESPACE}, and its permissions at the DNS provider",
            )


async def run_updater(change: Change) -> str:
    """Applies the change in a child process. Returns the cause of a failure, or ""."""
    environment = {name: value for name, value in os.environ.items() if name.upper().endswith(_INHERITED)}
    environment["AWS_EC2_METADATA_DISABLED"] = "true"  # only the secret's credentials, not the machine's
    pipe, discard = asyncio.subprocess.PIPE, asyncio.subprocess.DEVNULL
    python = (sys.executable, "-I" if sys.flags.isolated else "-P")
    try:
        process = await asyncio.create_subprocess_exec(
            *python, "-m", updater.__name__, stdin=pipe, stdout=pipe, stderr=discard, env=environment
        )
    except OSError as error:
        return f"cannot start the DNS client: {error.strerror}"
    try:
        output, _ = await process.communicate(json.dumps(dataclasses.asdict(change)).encode())
    finally:
        with contextlib.suppress(ProcessLookupError):
            process.kill()
        status = await process.wait()
    if status == -signal.SIGALRM:
        return f"the provider did not answer within {updater.TIMEOUT_S} s"
    return (output.decode(errors="replace") or f"the DNS client exited with status {status}") if status else ""
