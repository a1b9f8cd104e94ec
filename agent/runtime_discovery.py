"""Discovers this device's runtimes at start, and retries while one is missing.

The agent waits indefinitely for a runtime that it has used before, because starting without it would report all its
replicas as gone. A missing runtime that was never used is skipped, and the node's description gives the reason.
"""

import asyncio
import os
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

import structlog

from cloudless.agent.core.owner import Terms
from cloudless.agent.device import System
from cloudless.agent.device.power import is_android
from cloudless.agent.images.peers import Neighbours
from cloudless.agent.images.registries.credentials import AskSecrets
from cloudless.agent.network.addresses import ServerFor
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.owner.terms_file import pause_file, terms_file
from cloudless.agent.runtime.host_access import HostAccess
from cloudless.agent.runtime.process import consent, users
from cloudless.agent.runtime.router import RouterRuntime
from cloudless.agent.runtime.service_accounts import ServiceAccounts
from cloudless.agent.runtime_api import Runtime
from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.config import AgentConfig
from cloudless.core import unsandboxed
from cloudless.core.containers.downward import NodeFacts
from cloudless.core.model import DeviceInfo, Feature, RuntimeInfo
from cloudless.errors import CloudlessError, InvalidArgument, Unavailable
from cloudless.host.files import write_private

if TYPE_CHECKING:
    from cloudless.agent.network.isolation import Isolation
    from cloudless.agent.proxy.node import NodeProxy
    from cloudless.agent.runtime.secret_source import ReadSecret
    from cloudless.agent.volumes.store import VolumeStore
from cloudless.findings import ANDROID, NO_ROOT

log = structlog.get_logger(__name__)

# The shims' sockets and containerd's state; and where the installer keeps settings, and a coordinator's keys.
_NEVER_GRANTED = (
    "/run/containerd",
    "/var/lib/containerd",
    "/etc/cloudless",
    "/var/lib/cloudless",
    "/var/lib/private/cloudless",
)


def protected_paths(config: AgentConfig) -> tuple[list[Path], list[Path]]:
    """Returns the host paths that no replica may get, and those that only the device's owner can allow."""
    containerd = config.runtime.containerd_address
    return (
        [config.data_dir, terms_file(config), pause_file(config), Path(containerd)],
        [Path(f"{containerd}.ttrpc"), *map(Path, _NEVER_GRANTED)],
    )


@dataclass(eq=False)
class Runtimes:
    """Starts the configured runtimes; `router` holds those that are ready. Event loop only.

    `resolver` returns the DNS server for a replica with its own address; None or empty: the host's server.
    """

    config: AgentConfig
    clock: Clock
    _: KW_ONLY
    node_name: str
    ask_secrets: AskSecrets
    read_secret: ReadSecret
    neighbours: Neighbours
    router: RouterRuntime
    accounts: ServiceAccounts
    host_access: HostAccess
    volume_store: Callable[[], VolumeStore]  # only containers can have volumes
    terms: Callable[[], Terms | None] = lambda: None
    on_waiting: Callable[[str], None] = lambda cause: None  # gets why `open` waits, and at last an empty string
    resolver: ServerFor | None = None
    subnets: Subnets | None = None
    isolation: Isolation | None = None
    proxy: NodeProxy | None = None
    device: Callable[[], DeviceInfo] = DeviceInfo

    def __post_init__(self) -> None:
        self._used = self.config.data_dir / "runtimes"
        self._missing: dict[str, str] = {}  # the cause, by runtime name

    async def open(self) -> None:
        """Starts the available runtimes, and waits for any used before. Raises InvalidArgument for an unknown name."""
        known = {"containerd", "process", "wasm"}
        for name in self.config.runtime.names:
            if name not in known:
                raise InvalidArgument(
                    f"unknown runtime {name!r}", reason="BadSetting", remedy=f"use {', '.join(sorted(known))}"
                )
        used = self._read_used()
        for name in self._names():
            backoff = Backoff(first_s=1.0, max_s=30.0)
            while not await self._try(name) and name in used:
                log.error(
                    "runtime.awaited",
                    runtime=name,
                    cause=self._missing[name],
                    remedy="remove that cause, or remove it from runtime.names if it is no longer used",
                )
                self.on_waiting(f"{name}: {self._missing[name]}")
                await asyncio.sleep(backoff.fail())
        self.on_waiting("")
        for name, cause in self._missing.items():
            log.warning("runtime.missing", runtime=name, cause=cause)

    def _names(self) -> tuple[str, ...]:
        """Returns the configured runtimes' names, plus proot for the process runtime of an agent without root."""
        names = self.config.runtime.names
        return (*names, unsandboxed.RUNTIME) if "process" in names and not users.is_root() else names

    async def await_missing(self) -> bool:
        """Retries the missing runtimes until one starts. Returns False if none is missing.

        The first retries come soon: containerd may be starting beside the agent, and under proot a call can fail once.
        """
        backoff = Backoff(first_s=1.0, max_s=60.0)
        while self._missing:
            await asyncio.sleep(backoff.fail())
            if any([await self._try(name) for name in list(self._missing)]):
                return True
        return False

    async def describe(self) -> Sequence[tuple[RuntimeInfo, tuple[Feature, ...]]]:
        """Returns every configured runtime, with the reason if it is missing, as the input of `device.detect`."""
        infos, features = await self.router.describe_all()
        missing = [(RuntimeInfo(name, "", False, cause), ()) for name, cause in self._missing.items()]
        return [*((info, features if at == 0 else ()) for at, info in enumerate(infos)), *missing]

    async def _try(self, name: str) -> bool:
        """Starts a runtime and adds it to the router, or records why it is missing. Returns whether it started."""
        try:
            runtime = self._make(name)
            await runtime.start()
        except CloudlessError as error:
            self._missing[name] = str(error)
            return False
        except (OSError, ImportError) as error:
            self._missing[name] = f"{type(error).__name__}: {error}"
            return False
        self._missing.pop(name, None)
        self.router.add(runtime)
        self._note_used(name)
        log.info("runtime.ready", runtime=name)
        return True

    def _make(self, name: str) -> Runtime:
        """Builds the named runtime, by default that of processes; raises if containerd has no socket."""
        config = self.config
        if name == "containerd":
            if not Path(address := config.runtime.containerd_address).is_socket():
                if is_android(System.here()):
                    raise Unavailable(f"{ANDROID} containers", reason="RuntimeUnavailable")
                more = "" if os.geteuid() == 0 else f", and {NO_ROOT}"
                raise Unavailable(f"the socket {address} does not exist{more}", reason="RuntimeUnavailable")
            from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime

            return ContainerdRuntime(
                config.runtime,
                data_dir=config.data_dir,
                clock=self.clock,
                node_name=self.node_name,
                registries=config.registries,
                ask_secrets=self.ask_secrets,
                read_secret=self.read_secret,
                neighbours=self.neighbours,
                resolver=self.resolver,
                subnets=self.subnets,
                isolation=self.isolation,
                volume_store=self.volume_store(),
                host_access=self.host_access,
                accounts=self.accounts,
                node=self._node,
            )
        if name == "wasm":
            from cloudless.agent.runtime.wasm.runtime import WasmRuntime

            return WasmRuntime(
                config.data_dir / "wasm",
                clock=self.clock,
                cgroup_prefix=config.runtime.cgroup_prefix,
                registries=config.registries,
                ask_secrets=self.ask_secrets,
                read_secret=self.read_secret,
                node=self._node,
            )
        of_processes: dict[str, Any] = {
            "address": config.runtime.process_address,
            "proxy": self.proxy.environment if self.proxy is not None else lambda _: {},
            "read_secret": self.read_secret,
            "accounts": self.accounts,
            "node": self._node,
        }
        if name == unsandboxed.RUNTIME:
            from cloudless.agent.runtime.proot.runtime import proot_runtime

            return proot_runtime(
                config,
                self.clock,
                allowed=lambda: (terms := self.terms()) is not None and terms.allow_unsandboxed,
                neighbours=self.neighbours,
                ask_secrets=self.ask_secrets,
                **of_processes,
            )
        from cloudless.agent.runtime.process.runtime import ProcessRuntime

        consent.note_new_node(config.data_dir)
        return ProcessRuntime(
            config.data_dir / "process",
            clock=self.clock,
            cgroup_prefix=config.runtime.cgroup_prefix,
            owner_refuses=lambda: consent.refuses(config.data_dir, self.terms()),
            **of_processes,
        )

    def _node(self) -> NodeFacts:
        """Returns the node's name, first address and capacity."""
        device = self.device()
        return NodeFacts(self.node_name, next(iter(device.addresses), "127.0.0.1"), device.capacity)

    def _read_used(self) -> set[str]:
        """Returns the names of the runtimes that this agent has used before."""
        try:
            return set(self._used.read_text().split())
        except FileNotFoundError:
            return set()

    def _note_used(self, name: str) -> None:
        """Adds the runtime to the file that lists the runtimes that this node has used."""
        used = self._read_used()
        if name not in used:
            # Write atomically and durably. A runtime missing from a truncated list would count as never used, and its
            # replicas as gone.
            try:
                write_private(self._used, ("\n".join(sorted({*used, name})) + "\n").encode())
            except OSError as error:  # the disk is full; the next start records the runtime
                log.warning("runtime.not_noted", runtime=name, file=str(self._used), cause=str(error))
