"""Keeps the device description that the coordinators receive up to date.

It covers runtimes, addresses, power, the link, the owner's terms and the overlay status.
"""

import asyncio
import contextlib
import dataclasses
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

import structlog

from cloudless.agent.device import System, detect
from cloudless.agent.device.gpus import GpuScanner
from cloudless.agent.device.network import addresses, source_address
from cloudless.agent.network.kernel.netlink import watch_addresses
from cloudless.agent.owner.enforcer import OwnerRules
from cloudless.agent.owner.watcher import OwnerWatch
from cloudless.agent.volumes.disk.filesystems import FEATURE as VOLUMES_FEATURE
from cloudless.aio.clock import Clock
from cloudless.backups.control_plane import parts
from cloudless.config import AgentConfig
from cloudless.core import unsandboxed
from cloudless.core.model import DeviceClass, DeviceInfo, Feature, NodeUsage, ReleaseStatus, RuntimeInfo
from cloudless.core.nodes.gpus import is_lent

log = structlog.get_logger(__name__)

_POLL_INTERVAL_S: Final = 60.0
_SETTLE_DELAY_S: Final = 0.1  # address changes arrive in bursts
# A documentation address (RFC 5737), used in the route lookup when the coordinators are known only by name.
_BY_DEFAULT_ROUTE: Final = "192.0.2.1:9"


class DeviceWatch:
    """Keeps the device description. Event loop only. `known` is the latest one, and `changed` is called after each
    change.

    `runtimes` describes the runtimes. `features` returns those of the agent's other parts, given the disk space that
    the owner lends for chunks. Call `refresh` when they change.
    """

    def __init__(
        self,
        config: AgentConfig,
        clock: Clock,
        *,
        owner: OwnerWatch,
        runtimes: Callable[[], Awaitable[Sequence[tuple[RuntimeInfo, tuple[Feature, ...]]]]],
        features: Callable[[int], Iterable[Feature]],
        changed: Callable[[], None],
    ) -> None:
        self.known = DeviceInfo()
        self.object_bytes = 0  # disk space that the owner lends for chunks
        self.recovery_bytes = 0  # and for a recovery copy
        self._config, self._clock, self._owner = config, clock, owner
        self._runtimes, self._features, self._changed = runtimes, features, changed
        self._detected = DeviceInfo()
        self._release = self.known.release
        self._describing = asyncio.Lock()
        self._gpus = GpuScanner(config.runtime.cdi_dirs, System.here())

    async def detect(self) -> None:
        """Examines the device again, and rebuilds the whole description."""
        await self._scan_gpus()
        async with self._describing:
            described = await self._runtimes()
            config = dataclasses.replace(self._config, owner=self._owner.limits)
            self._detected = await asyncio.to_thread(detect, config, described, clock=self._clock)
            self.refresh()

    async def _scan_gpus(self) -> bool:
        """Rescans the GPUs in a thread, and returns the result of the scan."""
        async with self._describing:
            return await asyncio.to_thread(self._gpus.scan)

    async def _has_new_runtime(self) -> bool:
        """Returns whether proot has become available. Unlike other runtimes, it starts without its program."""
        if not any(runtime.name == unsandboxed.RUNTIME and not runtime.available for runtime in self.known.runtimes):
            return False
        return any(info.name == unsandboxed.RUNTIME and info.available for info, _ in await self._runtimes())

    def take_release(self, status: ReleaseStatus) -> None:
        """Stores the release status, and refreshes the device description."""
        self._release = status
        self.refresh()

    def refresh(self) -> None:
        """Combines what was detected with the owner's current terms and the features of the agent's parts."""
        detected, terms = self._detected, self._owner.terms
        features = {feature.name: feature for feature in detected.features}
        volume_bytes, gpus = 0, detected.cdi_devices
        if terms is not None:
            offered_bytes, is_phone = detected.capacity.storage_bytes, detected.device_class is DeviceClass.PHONE
            if VOLUMES_FEATURE in features and features[VOLUMES_FEATURE].available:
                volume_bytes = terms.volume_bytes(offered_bytes=offered_bytes)
            gpus = tuple(gpu for gpu in self._gpus.devices if is_lent(gpu, terms.devices, dedicated=terms.dedicated))
            self.object_bytes = terms.object_bytes(offered_bytes=offered_bytes, phone=is_phone)
            self.recovery_bytes = terms.recovery_disk_bytes if self.object_bytes else 0
        features |= {feature.name: feature for feature in self._features(self.object_bytes)}
        keeps_copies = self.recovery_bytes > 0
        why_not = "" if keeps_copies else "the owner lends no disk space"
        features[parts.FEATURE] = Feature(parts.FEATURE, keeps_copies, why_not)
        before, self.known = (
            self.known,
            dataclasses.replace(
                detected,
                labels=self._config.labels,
                release=self._release,
                owner=dataclasses.replace(self._owner.reported, volume_bytes=volume_bytes),
                cdi_devices=gpus,
                features=tuple(features[name] for name in sorted(features)),
            ),
        )
        if self.known != before:
            self._changed()

    async def follow_owner(self, rules: OwnerRules, *, on_terms: Callable[[], None]) -> None:
        """Applies changes of the owner's terms immediately, then describes them. Runs until cancelled."""
        changed, owner = asyncio.Event(), self._owner

        def note() -> None:
            """Applies the owner's changed terms, and wakes the task that describes them."""
            rules.apply()
            on_terms()
            changed.set()

        async def report() -> None:
            """Updates the description after each change of the owner's terms."""
            described = owner.limits, owner.refuses_processes
            while True:
                await changed.wait()
                changed.clear()
                if (now := (owner.limits, owner.refuses_processes)) != described:
                    described = now
                    await self.detect()
                    rules.fit(self.known.capacity)
                else:
                    await self._scan_gpus()
                    self.refresh()
                self._changed()  # a term such as `dedicated` matters without being in the description

        async with asyncio.TaskGroup() as group:
            group.create_task(owner.run(note))
            group.create_task(report())

    async def poll(
        self,
        usage: Callable[[], NodeUsage],
        *,
        towards: Callable[[], Sequence[str]],
        is_doubted: Callable[[], bool],
        on_moved: Callable[[], None],
        on_detected: Callable[[], None],
    ) -> None:
        """Polls cheaply for rare changes: addresses, power and the link. A change of the source address used to
        reach the coordinators (`towards`) is detected immediately, and calls `on_moved`.
        `is_doubted`: work fails that the description promises, so the probes run again. Runs until cancelled."""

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
                    on_moved()
            now, known = usage(), self.known
            link = (now.power_source or known.power_source, now.metered if now.power_source else known.metered)
            moved = addresses(system, bridge=bridge) != known.addresses
            is_stale = moved or link != (known.power_source, known.metered) or is_doubted()
            if await self._scan_gpus() or is_stale or await self._has_new_runtime():
                await self.detect()
                log.info("device.changed", addresses=list(self.known.addresses), power=self.known.power_source)
                on_detected()
