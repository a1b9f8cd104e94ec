"""Decides whether a node is rootless, and prepares the agent's process and settings for it."""

import asyncio
import dataclasses
import os
import subprocess
import sys
from collections.abc import Iterator
from typing import Final

import structlog

from cloudless.agent.rootless import delegation, host, overlays, prerequisites, published_ports
from cloudless.agent.rootless.namespaces import Namespaces
from cloudless.config import AgentConfig
from cloudless.errors import FailedPrecondition
from cloudless.host.files import write_private

log = structlog.get_logger(__name__)

_CHECK_S: Final = 5.0
_ADOPTION_CHECKS: Final = 12  # by then, the agent has published the ports that it still needs
_PROXY_VARIABLES: Final = ("http_proxy", "https_proxy", "all_proxy", "HTTP_PROXY", "HTTPS_PROXY", "ALL_PROXY")


def is_chosen(config: AgentConfig) -> bool:
    """Returns whether the node is rootless by its setting or its earlier runs. A node keeps its mode, because its
    replicas' files belong to the ids of that mode."""
    if not is_possible(config):
        return False
    return config.runtime.rootless == "always" or has_state(config)


def has_state(config: AgentConfig) -> bool:
    """Returns whether the data directory has the root directory of a rootless containerd."""
    return os.path.exists(Namespaces(config.data_dir).containerd_root)


def is_possible(config: AgentConfig) -> bool:
    """Returns whether the user is not root, and the settings allow a rootless containerd."""
    return os.geteuid() != 0 and "containerd" in config.runtime.names and config.runtime.rootless != "never"


def would_choose(config: AgentConfig) -> bool:
    """Returns whether the node is new and should try to be rootless, as it cannot use the system's containerd."""
    has_run = any((config.data_dir / name).exists() for name in ("identity/credentials.json", "journal", "runtimes"))
    return is_possible(config) and not has_run and not os.access(config.runtime.containerd_address, os.W_OK)


def start(config: AgentConfig) -> AgentConfig:
    """Enters the namespaces if the node is rootless, or is new and can be. Returns the settings to run with. Call it
    before any thread starts. Raises FailedPrecondition."""
    chosen = is_chosen(config)
    if not chosen and not would_choose(config):
        if os.geteuid() != 0 and has_state(config):
            Namespaces(config.data_dir).stop()  # nothing would supervise its containers
            _forget_containerd(config)
        return config
    try:
        holder = launch(config)
    except FailedPrecondition as error:
        if chosen:
            raise
        log.warning("rootless.unavailable", cause=error.message, remedy=error.remedy or None)
        if has_state(config):  # of the failed start, which must not count as the node's past
            _remove_files(config)
        return config
    inside = enter(config, holder)
    if (used := inside.runtime.containerd_snapshotter) != config.runtime.containerd_snapshotter:
        log.warning("runtime.snapshotter_replaced", wanted="overlayfs", used=used)
    return inside


def choose(config: AgentConfig) -> None:
    """Makes a node that has run without containers rootless from its next start. Raises FailedPrecondition if the
    namespaces do not start, and then leaves the node as it was."""
    if not is_possible(config):
        raise FailedPrecondition("runtime.names or runtime.rootless forbids containers", reason="RootlessUnavailable")
    try:
        launch(config)
    except FailedPrecondition:
        if has_state(config):
            _remove_files(config)
        raise


def launch(config: AgentConfig) -> int:
    """Starts the namespaces unless they exist, and returns their holder. Raises FailedPrecondition."""
    namespaces = Namespaces(config.data_dir)
    if namespaces.holder() is None and (lacks := prerequisites.missing()):
        raise FailedPrecondition(
            f"containers cannot run without root: {'; '.join(lack.cause for lack in lacks)}",
            reason="RootlessUnavailable",
            remedy=f"{'; '.join(lack.remedy for lack in lacks)}; or set runtime.rootless to never",
        )
    try:
        holder = namespaces.start()
        namespaces.check_entry(holder)
    except OSError as error:
        raise FailedPrecondition(f"cannot start RootlessKit: {error}", reason="RootlessUnavailable") from None
    try:
        if scope := delegation.scope_of(holder, namespaces.name):
            delegation.prepare(scope, holder)
    except OSError as error:  # the node's features then report that limits are not enforced
        log.warning("rootless.no_cgroup", cause=str(error))
    return holder


def enter(config: AgentConfig, holder: int) -> AgentConfig:
    """Moves this process into the namespaces, and returns the settings that apply there. Raises FailedPrecondition."""
    namespaces, prefix = Namespaces(config.data_dir), config.runtime.cgroup_prefix
    if (scope := delegation.scope_of(holder, namespaces.name)) and (delegation.ROOT / scope).exists():
        prefix = f"{scope}/{prefix.strip('/')}"
    try:
        namespaces.enter(holder)
    except OSError as error:
        raise FailedPrecondition(
            f"cannot enter the rootless namespaces: {error}", reason="RootlessUnavailable"
        ) from None
    host.reach(_configured_servers(config))
    runtime = dataclasses.replace(
        config.runtime, containerd_address=namespaces.containerd_address, cgroup_prefix=prefix
    )
    if runtime.containerd_snapshotter == "overlayfs" and overlays.are_refused(namespaces.directory):
        runtime = dataclasses.replace(runtime, containerd_snapshotter="native")
    # The system's containerd is not this node's, so its disk is no reason to evict.
    folders = tuple(folder for folder in config.pressure.folders if folder != "/var/lib/containerd")
    return dataclasses.replace(config, runtime=runtime, pressure=dataclasses.replace(config.pressure, folders=folders))


async def watch(config: AgentConfig) -> None:
    """Watches the namespaces until cancelled, closing unwanted ports and trimming their log. Raises FailedPrecondition
    when they have lost their containerd or their network: only a new process can enter new ones."""
    namespaces, checks = Namespaces(config.data_dir), 0
    while await asyncio.to_thread(namespaces.holder) is not None:
        await asyncio.sleep(_CHECK_S)
        if (checks := checks + 1) % _ADOPTION_CHECKS == 0:
            await asyncio.to_thread(published_ports.withdraw_unwanted)
            await asyncio.to_thread(namespaces.trim_log)
    raise FailedPrecondition(
        f"RootlessKit or slirp4netns has exited; its log is {namespaces.log}",
        reason="RootlessUnavailable",
        remedy="start the agent again, which starts them and the containers again",
    )


def _remove_files(config: AgentConfig) -> None:
    """Stops the namespaces and deletes containerd's files, as root of a user namespace, because containerd has
    directories that their owner cannot read."""
    namespaces = Namespaces(config.data_dir)
    namespaces.stop()
    remove = "import sys; from cloudless.host.trees import remove_tree; remove_tree(sys.argv[1])"
    command = ["rootlesskit", sys.executable, "-P", "-c", remove, str(namespaces.containerd_root)]
    subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)


def _forget_containerd(config: AgentConfig) -> None:
    """Removes containerd from the record of used runtimes, for which an agent waits at its start."""
    used = config.data_dir / "runtimes"
    if used.exists() and "containerd" in (names := used.read_text().split()):
        write_private(used, "".join(f"{name}\n" for name in names if name != "containerd").encode())


def _configured_servers(config: AgentConfig) -> Iterator[str]:
    """Yields the addresses of the servers that the settings and the proxy variables name."""
    yield from config.coordinators
    yield from config.registries.insecure
    yield from (mirror for mirrors in config.registries.mirrors.values() for mirror in mirrors.split())
    yield from (config.log_shipping.loki_url, config.log_shipping.otlp_url, config.tracing.otlp_endpoint)
    yield from (os.environ.get(name, "") for name in _PROXY_VARIABLES)
