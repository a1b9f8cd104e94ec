"""Keeps the device description that the coordinators receive up to date.

It covers runtimes, addresses, power, the link, the owner's terms and the overlay status.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
from collections.abc import Callable, Sequence
from typing import Final

import structlog

from cloudless.agent.device import System
from cloudless.agent.device.gpus import GpuScanner
from cloudless.agent.network.netlink import watch_addresses
from cloudless.agent.overlay import service as overlay_service
from cloudless.agent.overlay.service import Overlay
from cloudless.agent.owner.enforcer import OwnerRules
from cloudless.agent.owner.watcher import OwnerWatch
from cloudless.agent.runtime_discovery import Runtimes
from cloudless.agent.session.client import Session
from cloudless.agent.volumes.filesystems import FEATURE
from cloudless.aio.clock import Clock
from cloudless.backups.control_plane import parts
from cloudless.config import AgentConfig
from cloudless.core.gpus import is_lent
from cloudless.core.model import DeviceClass, DeviceInfo, Feature, NodeUsage, ReleaseStatus

log = structlog.get_logger(__name__)

_POLL_INTERVAL_S: Final = 60.0
_SETTLE_DELAY_S: Final = 0.1  # address changes arrive in bursts
# A documentation address (RFC 5737), used in the route lookup when the coordinators are known only by name.
_BY_DEFAULT_ROUTE: Final = "192.0.2.1:9"


class DeviceWatch:
    """Event loop only. `known` is the latest description; a caller that changes it must notify the `Session`."""

    def __init__(self, config: AgentConfig, clock: Clock) -> None:
        self.known = DeviceInfo()
        self.object_bytes = 0  # disk space that the owner lends for chunks
        self.recovery_bytes = 0  # and for a recovery copy
        self.storage_features: Callable[[int], Sequence[Feature]] = lambda object_bytes: ()
        self.on_terms: Callable[[], None] = lambda: None  # called when the owner's terms change
        self._offline_boot: list[Feature] = []
        self._config = config
        self._clock = clock
        self._overlay: Overlay | None = None
        self._describing = asyncio.Lock()
        self._gpus = GpuScanner(config.runtime.cdi_dirs, System.here())

    async def detect(self, runtimes: Runtimes, owner: OwnerWatch) -> None:
        """Rebuilds the whole description."""
        from cloudless.agent import device

        await self._scan_gpus()
        async with self._describing:
            described = await runtimes.describe()
            config = dataclasses.replace(self._config, owner=owner.limits)
            found = await asyncio.to_thread(device.detect, config, described, clock=self._clock)
            self.known = dataclasses.replace(found, labels=self._config.labels, release=self.known.release)
            self.take_owner(owner)
            self._add_overlay()

    async def _scan_gpus(self) -> bool:
        async with self._describing:
            return await asyncio.to_thread(self._gpus.scan)

    def take_owner(self, owner: OwnerWatch) -> None:
        """Updates the description with the owner's current terms."""
        known, lent_bytes = self.known, 0
        if owner.terms is not None and any(each.name == FEATURE and each.available for each in known.features):
            lent_bytes = owner.terms.volume_bytes(offered_bytes=known.capacity.storage_bytes)
        self.known = dataclasses.replace(known, owner=dataclasses.replace(owner.reported, volume_bytes=lent_bytes))
        if owner.terms is not None:
            listed, dedicated = owner.terms.devices, owner.terms.dedicated
            lent = tuple(each for each in self._gpus.devices if is_lent(each, listed, dedicated=dedicated))
            self.known = dataclasses.replace(self.known, cdi_devices=lent)
            phone = known.device_class is DeviceClass.PHONE
            self.object_bytes = owner.terms.object_bytes(offered_bytes=known.capacity.storage_bytes, phone=phone)
            self.recovery_bytes = owner.terms.recovery_disk_bytes if self.object_bytes else 0
        self.take_storage()

    def take_storage(self) -> None:
        """Updates the features that say whether this node can run a storage process, and hold chunks and a recovery
        copy."""
        lent = self.recovery_bytes > 0
        features = {each.name: each for each in (*self.known.features, *self.storage_features(self.object_bytes))}
        features |= {each.name: each for each in self._offline_boot}
        features[parts.FEATURE] = Feature(parts.FEATURE, lent, "" if lent else "the owner lends no disk space")
        self.known = dataclasses.replace(self.known, features=tuple(features[name] for name in sorted(features)))

    def take_offline_boot(self, feature: Feature) -> None:
        self._offline_boot = [feature]
        self.take_storage()

    def take_release(self, status: ReleaseStatus) -> None:
        self.known = dataclasses.replace(self.known, release=status)

    def take_overlay(self, overlay: Overlay | None) -> None:
        """Updates the overlay features; None: there is no overlay."""
        self._overlay = overlay
        self._add_overlay()

    def _add_overlay(self) -> None:
        if self._overlay is not None:
            others = [each for each in self.known.features if each.name not in overlay_service.FEATURES]
            features = sorted([*others, *self._overlay.features], key=lambda feature: feature.name)
            self.known = dataclasses.replace(self.known, features=tuple(features))

    async def follow_owner(self, runtimes: Runtimes, session: Session, owner: OwnerWatch, rules: OwnerRules) -> None:
        """Applies changes of the owner's terms immediately, then reports them to the coordinator. Runs until
        cancelled."""
        changed = asyncio.Event()

        def note() -> None:
            rules.apply()
            self.on_terms()
            changed.set()

        async def report() -> None:
            limits = owner.limits
            while True:
                await changed.wait()
                changed.clear()
                if owner.limits != limits:
                    limits = owner.limits
                    await self.detect(runtimes, owner)
                    rules.fit(self.known.capacity)
                else:
                    await self._scan_gpus()
                    self.take_owner(owner)
                session.device_changed()

        async with asyncio.TaskGroup() as group:
            group.create_task(owner.run(note))
            group.create_task(report())

    async def follow_runtimes(self, runtimes: Runtimes, session: Session, owner: OwnerWatch) -> None:
        """Reports each runtime that starts late. Returns when none is missing."""
        while await runtimes.await_missing():
            await self.detect(runtimes, owner)
            session.device_changed()
            session.endpoints_changed()

    async def poll(
        self,
        runtimes: Runtimes,
        session: Session,
        owner: OwnerWatch,
        usage: Callable[[], NodeUsage],
        *,
        towards: Callable[[], Sequence[str]],
    ) -> None:
        """Polls cheaply for rare changes: addresses, power and the link. A change of the source address used to
        reach the coordinators (`towards`) is detected immediately. Runs until cancelled."""
        from cloudless.agent.device.network import addresses, source_address

        def current_source() -> str:
            return source_address([*towards(), _BY_DEFAULT_ROUTE])

        system, bridge = System.here(), self._config.runtime.bridge
        changed, source = watch_addresses(), current_source()
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_POLL_INTERVAL_S):
                    while (now_from := current_source()) in ("", source):
                        await changed.wait()
                        await asyncio.sleep(_SETTLE_DELAY_S)
                        changed.clear()
                    source = now_from
                    # The old connection may be dead, and its timeout comes after the node is declared unreachable.
                    session.rotate()
                    if self._overlay is not None:
                        self._overlay.moved()
            now, known = usage(), self.known
            link = (now.power_source or known.power_source, now.metered if now.power_source else known.metered)
            moved = addresses(system, bridge=bridge) != known.addresses
            if await self._scan_gpus() or moved or link != (known.power_source, known.metered):
                await self.detect(runtimes, owner)
                log.info("device.changed", addresses=list(self.known.addresses), power=self.known.power_source)
                session.device_changed()
                session.endpoints_changed()
