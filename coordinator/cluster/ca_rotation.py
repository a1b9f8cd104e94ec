"""Makes this coordinator follow the replicated phase of a CA rotation.

Each round compares the state with the CA's directory, so the rotation resumes after any restart or leader change.
"""

import asyncio
import contextlib
import dataclasses
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass, field
from pathlib import Path
from typing import Final

import structlog

from cloudless import admin_context, contexts
from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.api.v1 import member_pb2
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.cluster import join
from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.cluster.member_certificates import CertificateRecorder, record_of
from cloudless.coordinator.core.authority import AcknowledgeAuthority, authority_of, is_member
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.core.access.authority import PREPARING, STABLE, Authority, AuthorityRoot
from cloudless.errors import CloudlessError, Unavailable
from cloudless.identity import ca_files
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.csr import make_csr, read_certificate
from cloudless.identity.keys import load_key_pem
from cloudless.identity.renewal import Renewer

LOOK_INTERVAL_S: Final = 0.5
PROPOSE_TIMEOUT_S: Final = 10.0

log = structlog.get_logger(__name__)


@dataclass(eq=False)
class RotationFollower:
    """Applies each step of a CA rotation on this coordinator. `renewer` keeps this coordinator's own certificate.
    `on_changed` is called when the accepted roots may have changed."""

    config: CoordinatorConfig
    authority: CertificateAuthority
    store: Store[State]
    directory: Directory
    clock: Clock
    _: KW_ONLY
    renewer: Renewer
    recorder: CertificateRecorder
    on_changed: Callable[[], None]
    _followed: Authority = field(default_factory=Authority, init=False)  # the last step that this process has completed

    @property
    def _ca_directory(self) -> Path:
        return self.config.data_dir / join.AUTHORITY

    async def run(self) -> None:
        """Calls `reconcile` until cancelled, with backoff after a failure."""
        backoff = Backoff(first_s=LOOK_INTERVAL_S, max_s=10.0)
        while True:
            try:
                await self.reconcile()
                backoff.reset()
            except (CloudlessError, OSError, TimeoutError) as error:
                log.warning("authority.rotation_delayed", cause=str(error) or type(error).__name__)
                backoff.fail()
            await asyncio.sleep(backoff.delay_s)

    async def reconcile(self) -> None:
        """Follows and acknowledges the rotation's current step, and records pending certificates. Raises
        CloudlessError, OSError or TimeoutError, after which it should be retried."""
        wanted = authority_of(self.store.snapshot.state)
        if not wanted.step or wanted.step < self.authority.rotation.step:
            return  # never rotated, or the log is still being replayed
        if wanted.step != self._followed.step:
            async with self.authority.changing:
                await self._follow(wanted)
        async with asyncio.timeout(PROPOSE_TIMEOUT_S):
            if wanted.phase != STABLE and self.config.id not in wanted.acknowledged:
                command = AcknowledgeAuthority(self.config.id, wanted.step)
                await self.store.propose(command, actor=f"coordinator/{self.config.id}")
            await self.recorder.flush()

    async def _follow(self, wanted: Authority) -> None:
        """Brings the CA's files, this coordinator's certificate and the admin context up to the wanted phase."""
        directory, authority = self._ca_directory, self.authority
        await self._obtain(wanted.root(wanted.signing))
        if ca_files.as_stored(wanted) != authority.rotation:
            # Discard before writing the phase, so that a crash cannot leave aborted keys for the next rotation.
            await asyncio.to_thread(ca_files.discard_unused, directory, wanted)
            await asyncio.to_thread(ca_files.write_rotation, directory, wanted)
        authority.take(await asyncio.to_thread(CertificateAuthority.load, directory, self.clock))
        await self.renewer.adopt(authority.with_trust(self.renewer.credentials))
        if authority.root_of(self.renewer.credentials.chain_pem) != wanted.signing:
            await self.renewer.renew_now()
        self.on_changed()
        if wanted.phase == PREPARING:
            await self._obtain(wanted.root(wanted.other))
        await self._renew_admin_context(self.config.data_dir / admin_context.CONTEXT_FILE)
        self._followed = wanted
        log.info("authority.phase_followed", phase=wanted.phase, signing=wanted.signing)

    async def _obtain(self, root: AuthorityRoot) -> None:
        """Fetches the keys of `root` from the other coordinators, unless they are already stored locally."""
        if await asyncio.to_thread(ca_files.holds, self._ca_directory, root):
            return
        request = member_pb2.FetchIdentityRequest()
        holders = authority_of(self.store.snapshot.state).acknowledged
        for other in sorted(self.directory.others(), key=lambda other: other.id not in holders):
            with contextlib.suppress(CloudlessError):
                answer = await join.first_answer(
                    other.api_addresses,
                    self.renewer.credentials,
                    lambda stub, options: stub.FetchIdentity(request, **options),
                )
                files = {file.path: file.content for file in answer.files}
                if await asyncio.to_thread(ca_files.store_fetched, self._ca_directory, root, files):
                    return
        raise Unavailable(
            f"no reachable coordinator has the keys of root {root.sha256[:16]}",
            reason="AuthorityKeysMissing",
            remedy="start the coordinator that began the rotation, or run `cloudlessctl cluster ca abort`",
        )

    async def _renew_admin_context(self, path: Path) -> None:
        """Updates the admin context's bundle, and reissues its certificate under the signing root with the same key and
        expiry time. Records the old certificate, because copies of the file may still use it."""
        authority = self.authority
        try:
            stored = await asyncio.to_thread(contexts.load, path)
            for context in stored.contexts:
                old = context.credentials()
                root = authority.root_of(old.chain_pem) if old.chain_pem else ""
                if not authority.rotation.accepts(root):
                    continue
                info, fresh = read_certificate(old.chain_pem), authority.with_trust(old)
                if not is_member(self.store.snapshot.state, record_of(info, root)):
                    continue  # a new certificate would let the copies of a revoked key return
                left_ms = info.expires_at_ms - self.clock.now_ms()
                if root != authority.root_sha256 and left_ms > 0:
                    self.recorder.saw(info, root)
                    csr_der = make_csr(load_key_pem(old.key_pem), info.spiffe_id)
                    fresh = fresh.renewed(authority.sign_csr(csr_der, info.spiffe_id, left_ms).chain_pem)
                renewed = dataclasses.replace(
                    context,
                    certificate=fresh.chain_pem.decode(),
                    bundle=fresh.bundle_pem.decode(),
                    not_before_ms=fresh.not_before_ms,
                    expires_at_ms=fresh.expires_at_ms,
                )
                if renewed != context:
                    stored = stored.merge(renewed)
                    await asyncio.to_thread(stored.save, path)
        except (CloudlessError, OSError) as error:
            log.warning("authority.admin_context_not_renewed", file=str(path), cause=str(error))
