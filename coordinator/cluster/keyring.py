"""Holds this coordinator's root keys in memory, and loads the keys that the replicated state requires.

A key is accepted only if it yields the check value in the state, so a wrong key never encrypts anything.
"""

import asyncio
import hmac
import os
from collections.abc import Callable
from typing import Final

import structlog
from prometheus_client import Gauge

from cloudless.aio.backoff import Backoff
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.cluster import key_sources
from cloudless.coordinator.cluster.key_sources import RootKey
from cloudless.coordinator.core.state import State
from cloudless.core.access.master_key import ExternalKey, MasterKeys, external_key_of
from cloudless.errors import FailedPrecondition, Unavailable

AVAILABLE: Final = Gauge(
    "cloudless_master_key_available", "1 while this coordinator has every key that the fabric's secrets require."
)

DERIVED: Final = "derived"
_NONE: Final = MasterKeys()
_KEY: Final = (_NONE.metadata.namespace, _NONE.metadata.name)
_LOOK_INTERVAL_S: Final = 0.2

log = structlog.get_logger(__name__)


class Keyring:
    """Holds the root keys and derives keys from them. The `derive` argument derives keys from the join token key. Event
    loop only."""

    def __init__(self, config: CoordinatorConfig, state: Callable[[], State], derive: Callable[[str], bytes]) -> None:
        self._config = config
        self._state = state
        self._from_token_key = derive
        self._loaded: dict[bytes, RootKey] = {}  # by check value
        self._derived: dict[tuple[bytes, str], bytes] = {}  # by check value and purpose
        self._causes: dict[bytes, str] = {}  # why a key is not loaded

    @property
    def _keys(self) -> MasterKeys:
        return self._state().table(MasterKeys).get(_KEY, _NONE)

    @property
    def source(self) -> str:
        """Returns the kind of source of the fabric's root key."""
        external = self._keys.external
        return external[-1].source if external else DERIVED

    @property
    def problem(self) -> str:
        """Returns why this coordinator cannot read or write all secrets, or "" if it can."""
        return next(
            (self._missing_key_message(key) for key in reversed(self._keys.external) if key.check not in self._loaded),
            "",
        )

    @property
    def notice(self) -> str:
        """Returns why the data directory still yields secrets although an external key is configured, or ""."""
        keys, own = self._keys, self._config.id
        if self._config.master_key.source and not keys.external:
            return f"{own} has master_key.source set, but the fabric still derives its master key from tokens.key"
        if keys.migrating or (keys.purge_index and all(purge.coordinator_id != own for purge in keys.purged)):
            return f"{own} has not finished the migration, and may still store data under the former key"
        return ""

    def derive(self, purpose: str, master_key: int | None = None) -> bytes:
        """Derives 32 bytes from the root key of `master_key` (default: the newest). Raises Unavailable
        (MasterKeyUnavailable), which makes a client try another coordinator."""
        keys = self._keys
        if master_key is not None:
            key = external_key_of(keys, master_key)
        else:
            key = keys.external[-1] if keys.external else None
        check = b"" if key is None else key.check
        if (known := self._derived.get((check, purpose))) is not None:
            return known
        if key is not None and check not in self._loaded:
            raise Unavailable(
                self._missing_key_message(key),
                reason="MasterKeyUnavailable",
                remedy="give it the fabric's key in master_key.source; it reads the source again automatically",
            )
        derive = self._from_token_key if key is None else self._loaded[check].derive
        derived = self._derived[check, purpose] = derive(purpose)
        return derived

    async def candidate(self) -> ExternalKey:
        """Reads the key from `master_key.source` and returns its record, which may be new to the fabric. Raises
        FailedPrecondition."""
        source = self._config.master_key.source
        if not source:
            raise FailedPrecondition(
                f"coordinator {self._config.id} has no external master key configured",
                reason="MasterKeySourceMissing",
                remedy="set master_key.source on every coordinator and restart them, one at a time",
            )
        material = await self._read(source)
        for key in self._keys.external[-1:]:
            if hmac.compare_digest((await asyncio.to_thread(material.root_key, key.salt)).check, key.check):
                return key
        salt = os.urandom(16)
        root = await asyncio.to_thread(material.root_key, salt)
        return ExternalKey(key_sources.kind_of(source), salt, root.check)

    async def load(self, key: ExternalKey, *, previous: bool = False) -> str:
        """Rereads the source, and keeps its key if it matches `key`. Returns the cause of a failure, or empty.
        `previous`: use `master_key.previous_source`.
        """
        settings = self._config.master_key
        name, source = ("previous_source", settings.previous_source) if previous else ("source", settings.source)
        if not source:
            return f"master_key.{name} is not set"
        try:
            material = await self._read(source)
        except FailedPrecondition as error:
            return error.message
        root = await asyncio.to_thread(material.root_key, key.salt)
        if not hmac.compare_digest(root.check, key.check):
            return f"master_key.{name} gives a different {'passphrase' if material.passphrase else 'key'}"
        self._loaded[key.check] = root
        return ""

    async def refresh(self) -> bool:
        """Loads the missing keys, and drops keys that the fabric no longer uses. Returns whether none is missing."""
        keys = self._keys
        used = {key.check for key in (*keys.external, keys.candidate) if key is not None}
        if not self._loaded.keys() <= used:
            self._loaded = {check: root for check, root in self._loaded.items() if check in used}
            self._derived.clear()
        for key in keys.external:
            if key.check in self._loaded:
                continue
            cause = await self.load(key)
            if cause and self._config.master_key.previous_source:
                other = await self.load(key, previous=True)
                cause = other and f"{cause}, and {other}"
            if not cause:
                log.info("master_key.loaded", key=key_id(key))
            elif cause != self._causes.get(key.check):
                log.error("master_key.unavailable", key=key_id(key), source=key.source, cause=cause)
            self._causes[key.check] = cause
        complete = all(key.check in self._loaded for key in keys.external)
        AVAILABLE.set(complete)
        return complete

    async def run(self) -> None:
        """Calls `refresh` until cancelled, with backoff while a key is missing."""
        backoff = Backoff(first_s=_LOOK_INTERVAL_S, max_s=15.0)
        while True:
            await asyncio.sleep(backoff.delay_s)
            backoff.failures = 0 if await self.refresh() else backoff.failures + 1

    async def _read(self, source: str) -> key_sources.KeyMaterial:
        config = self._config
        return await key_sources.read(
            source,
            data_dir=config.data_dir,
            trust_domain=self._state().trust_domain,
            timeout_ms=config.master_key.timeout_ms,
        )

    def _missing_key_message(self, key: ExternalKey) -> str:
        cause = self._causes.get(key.check) or "it is still being loaded"
        return f"coordinator {self._config.id} lacks the external master key {key_id(key)} ({key.source}): {cause}"


def key_id(key: ExternalKey) -> str:
    """Returns a display name for the key. It comes from the salt, so that it cannot be used to test a passphrase."""
    return key.salt[:4].hex()
