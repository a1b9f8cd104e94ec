"""Makes this coordinator follow the replicated phase of a CA rotation.

Each round compares the state with the CA's directory, so a restart or a change of leader at any point resumes.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Callable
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
from cloudless.coordinator.cluster.member_certificates import CertificateRecorder
from cloudless.coordinator.core.authority import AcknowledgeAuthority, authority_of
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


class RotationFollower:
    """`renewer` keeps this coordinator's own certificate. `on_changed` is called when the accepted roots may have
    changed."""

    def __init__(
        self,
        config: CoordinatorConfig,
        authority: CertificateAuthority,
        store: Store[State],
        directory: Directory,
        clock: Clock,
        *,
        renewer: Renewer,
        recorder: CertificateRecorder,
        on_changed: Callable[[], None],
    ) -> None:
        self._config = config
        self._authority = authority
        self._store = store
        self._directory = directory
        self._clock = clock
        self._renewer = renewer
        self._recorder = recorder
        self._on_changed = on_changed
        self._folder = config.data_dir / join.AUTHORITY
        self._followed = Authority()  # the last step that this process has completed

    async def run(self) -> None:
        """Runs until cancelled."""
        backoff = Backoff(first_s=LOOK_INTERVAL_S, max_s=10.0)
        while True:
            try:
                await self.look()
                backoff.reset()
            except (CloudlessError, OSError, TimeoutError) as error:
                log.warning("authority.rotation_delayed", cause=str(error) or type(error).__name__)
                backoff.fail()
            await asyncio.sleep(backoff.delay_s)

    async def look(self) -> None:
        """Runs one round. Raises CloudlessError, OSError or TimeoutError, after which it should be retried."""
        wanted = authority_of(self._store.snapshot.state)
        if not wanted.step or wanted.step < self._authority.rotation.step:
            return  # never rotated, or the log is still being replayed
        if wanted.step != self._followed.step:
            async with self._authority.changing:
                await self._follow(wanted)
        async with asyncio.timeout(PROPOSE_TIMEOUT_S):
            if wanted.phase != STABLE and self._config.id not in wanted.acknowledged:
                command = AcknowledgeAuthority(self._config.id, wanted.step)
                await self._store.propose(command, actor=f"coordinator/{self._config.id}")
            await self._recorder.flush()

    async def _follow(self, wanted: Authority) -> None:
        folder, authority = self._folder, self._authority
        await self._obtain(wanted.root(wanted.signing))
        if ca_files.as_stored(wanted) != authority.rotation:
            # Before the phase is written, so that a crash cannot leave aborted keys for the next rotation to reuse.
            await asyncio.to_thread(ca_files.discard_unused, folder, wanted)
            await asyncio.to_thread(ca_files.write_rotation, folder, wanted)
        authority.take(await asyncio.to_thread(CertificateAuthority.load, folder, self._clock))
        await self._renewer.adopt(authority.with_trust(self._renewer.credentials))
        if authority.root_of(self._renewer.credentials.chain_pem) != wanted.signing:
            await self._renewer.renew_now()
        self._on_changed()
        if wanted.phase == PREPARING:
            await self._obtain(wanted.root(wanted.other))
        await self._renew_admin_context(self._config.data_dir / admin_context.CONTEXT_FILE)
        self._followed = wanted
        log.info("authority.phase_followed", phase=wanted.phase, signing=wanted.signing)

    async def _obtain(self, root: AuthorityRoot) -> None:
        """Fetches the keys of `root` from the other coordinators, unless they are here."""
        if await asyncio.to_thread(ca_files.holds, self._folder, root):
            return
        request = member_pb2.FetchIdentityRequest()
        holders = authority_of(self._store.snapshot.state).acknowledged
        for other in sorted(self._directory.others(), key=lambda other: other.id not in holders):
            with contextlib.suppress(CloudlessError):
                answer = await join.first_answer(
                    other.api_addresses,
                    self._renewer.credentials,
                    lambda stub, options: stub.FetchIdentity(request, **options),
                )
                files = {file.path: file.content for file in answer.files}
                if await asyncio.to_thread(ca_files.store_fetched, self._folder, root, files):
                    return
        raise Unavailable(
            f"no reachable coordinator has the keys of root {root.sha256[:16]}",
            reason="AuthorityKeysMissing",
            remedy="start the coordinator that began the rotation, or run `cloudlessctl cluster ca abort`",
        )

    async def _renew_admin_context(self, path: Path) -> None:
        """Keeps key and expiry time. The old certificate is recorded, because copies of the file may have it."""
        authority = self._authority
        try:
            stored = await asyncio.to_thread(contexts.load, path)
            for context in stored.contexts:
                old = context.credentials()
                root = authority.root_of(old.chain_pem) if old.chain_pem else ""
                if not authority.rotation.accepts(root):
                    continue
                info, fresh = read_certificate(old.chain_pem), authority.with_trust(old)
                left_ms = info.expires_at_ms - self._clock.now_ms()
                if root != authority.root_sha256 and left_ms > 0:
                    self._recorder.saw(info, root)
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
