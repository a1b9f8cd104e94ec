"""Removes everything that an agent created on its device, for uninstallation.

    python -m cloudless.agent.purge --yes --data-dir /var/lib/cloudless/agent

It takes the agent's settings (flags, environment, `--config`). It removes containers, images and the containerd
namespace, processes, networks with their bridge and nftables table, cgroups, logs, the ingress proxy, the object
store's chunks and the recovery copy. It keeps the identity and the journal in the data directory, and leaves
net.ipv4.ip_forward unchanged. Persistent volumes are unmounted and kept, unless `--delete-volumes` is given.
`--keep-chunks` keeps the chunks and the recovery copy, for an agent that will be installed again. The agent must not be
running. On a rootless node it also stops containerd and RootlessKit; run it as the agent's user.
"""

import asyncio
import contextlib
import os
import sys
from collections.abc import Sequence

from cloudless.agent.access import tunnel
from cloudless.agent.ingress import proxy
from cloudless.agent.network.bridge import ReplicaNetworks
from cloudless.agent.paths import (
    ACCESS_KEY_FILE,
    ACCESS_TABLE_FILE,
    CACHE_DIRECTORY,
    INGRESS_DIRECTORY,
    KEPT_LOGS_DIRECTORY,
    LOG_BUFFER_DIRECTORY,
    SEALED_DIRECTORY,
    SPOOL_DIRECTORY,
    empty_spool,
)
from cloudless.agent.recovery.store import RecoveryStore
from cloudless.agent.rootless import mode
from cloudless.agent.rootless.namespaces import Namespaces
from cloudless.agent.runtime import freezer
from cloudless.agent.runtime.containerd.client import Client
from cloudless.agent.runtime.containerd.oci import cgroups
from cloudless.agent.runtime.containerd.pipes import AbandonedFifos
from cloudless.agent.runtime.containerd.purge import purge_namespace, remove_runtime_state
from cloudless.agent.runtime.containerd.sandbox.sandbox_files import Directories
from cloudless.agent.runtime.containerd.volumes.storage import Storage
from cloudless.agent.runtime.containerd.volumes.sub_paths import SubPaths
from cloudless.agent.runtime.process.runtime import ProcessRuntime
from cloudless.agent.runtime.proot.runtime import proot_runtime
from cloudless.agent.runtime.wasm.runtime import WasmRuntime
from cloudless.agent.stand_in import link as stand_in
from cloudless.agent.storage.holder import layout
from cloudless.agent.volumes.store import VolumeStore
from cloudless.aio.clock import SystemClock
from cloudless.config import AgentConfig, LogConfig, load
from cloudless.errors import CloudlessError, Unavailable
from cloudless.host.trees import remove_tree
from cloudless.observe import log as logging_setup

_PROGRAM = "cloudless-agent purge"
_SWITCHES = ("--yes", "--delete-volumes", "--keep-chunks")


async def remove_all(config: AgentConfig, *, delete_volumes: bool = False, keep_chunks: bool = False) -> list[str]:
    """Removes everything that the agent created on the device. Idempotent. Raises CloudlessError if a removal fails.

    Returns messages about the resources that were kept: persistent volumes, and the containers of an unresponsive
    containerd.
    """
    skipped: list[str] = []
    runtime = config.runtime
    folders = Directories(config.data_dir)
    await asyncio.to_thread(stand_in.remove, config.data_dir)
    await asyncio.to_thread(proxy.remove, config.data_dir / INGRESS_DIRECTORY)
    await asyncio.to_thread(remove_tree, config.data_dir / SEALED_DIRECTORY, ignore_errors=True)
    with contextlib.suppress(PermissionError):  # an agent that may not see cgroups, as on Android, has made none
        await asyncio.to_thread(freezer.thaw_cgroups, runtime.cgroup_prefix)
    fifos = await asyncio.to_thread(AbandonedFifos, folders.fifos)
    client = Client(runtime.containerd_address, runtime.containerd_namespace)
    try:
        if await asyncio.to_thread(os.path.exists, client.address):
            await purge_namespace(client)
    except Unavailable as error:
        skipped.append(error.message)
    finally:
        await client.close()
        fifos.close()
    await asyncio.to_thread(remove_runtime_state, runtime.containerd_namespace)
    if os.geteuid() == 0:  # only root can have created networks
        with contextlib.suppress(OSError):  # a kernel without nftables has had no gateway
            await asyncio.to_thread(tunnel.remove, runtime.bridge)
        for name in (ACCESS_TABLE_FILE, ACCESS_KEY_FILE):
            (config.data_dir / name).unlink(missing_ok=True)
        networks = ReplicaNetworks(bridge=runtime.bridge, subnet=runtime.subnet, directory=folders.network)
        try:
            await networks.remove_all()
        finally:
            await networks.close()
    await asyncio.to_thread(SubPaths(folders.sub_paths).release_all)
    await asyncio.to_thread(Storage(folders.volumes).remove_all)
    await asyncio.to_thread(folders.remove_all)
    volumes = VolumeStore(config.data_dir)
    await asyncio.to_thread(volumes.unmount_all)
    if delete_volumes:
        await asyncio.to_thread(volumes.remove_all)
    elif kept := await asyncio.to_thread(lambda: [volumes.describe(uid) for uid in volumes.uids()]):
        skipped.append(f"the persistent volumes in {volumes.root} are kept: {', '.join(kept)}")
    processes = config.data_dir / "process"
    if await asyncio.to_thread(processes.is_dir):
        await ProcessRuntime(processes, clock=SystemClock(), cgroup_prefix=runtime.cgroup_prefix).purge()
    if await asyncio.to_thread((config.data_dir / "proot").is_dir):
        await proot_runtime(config, SystemClock()).purge()
    modules = config.data_dir / "wasm"
    if await asyncio.to_thread(modules.is_dir):
        await WasmRuntime(modules, clock=SystemClock(), cgroup_prefix=runtime.cgroup_prefix).purge()
    with contextlib.suppress(PermissionError):
        await asyncio.to_thread(cgroups.remove, runtime.cgroup_prefix)
    for name in (KEPT_LOGS_DIRECTORY, LOG_BUFFER_DIRECTORY, CACHE_DIRECTORY):
        await asyncio.to_thread(remove_tree, config.data_dir / name, ignore_errors=True)
    if not keep_chunks:
        await asyncio.to_thread(layout.remove, config.data_dir / layout.DIRECTORY)
        await asyncio.to_thread(remove_tree, RecoveryStore(config.data_dir).directory, ignore_errors=True)
    await asyncio.to_thread(empty_spool, config.data_dir / SPOOL_DIRECTORY)
    # An agent waits at start for runtimes that it has used before. After a purge they hold no replicas.
    await asyncio.to_thread((config.data_dir / "runtimes").unlink, missing_ok=True)
    return skipped


def main(argv: Sequence[str] | None = None) -> int:
    """Removes what the agent has created and returns the exit status; without `--yes` it only warns."""
    arguments = list(sys.argv[1:] if argv is None else argv)
    confirmed = "--yes" in arguments
    try:
        config = load(AgentConfig, _PROGRAM, [arg for arg in arguments if arg not in _SWITCHES], os.environ)
        if not confirmed:
            print(  # noqa: T201 - this is a program
                f"This removes every container, image, network and chunk of the agent in {config.data_dir}: add --yes",
                file=sys.stderr,
            )
            return 2
        delete_volumes, keep_chunks = "--delete-volumes" in arguments, "--keep-chunks" in arguments
        rootless = os.geteuid() != 0 and mode.has_state(config)
        if rootless:  # the replicas' files belong to ids that only the namespaces have
            config = mode.enter(config, mode.launch(config))
        skipped = asyncio.run(remove_all(config, delete_volumes=delete_volumes, keep_chunks=keep_chunks))
        if rootless:
            Namespaces(config.data_dir).remove()
    except CloudlessError as error:
        print(f"error: {error}", file=sys.stderr)  # noqa: T201
        return error.exit_code
    except OSError as error:
        print(f"error: {error}", file=sys.stderr)  # noqa: T201
        return 1
    for reason in skipped:
        print(f"warning: {reason}", file=sys.stderr)  # noqa: T201
    return 0


if __name__ == "__main__":
    logging_setup.configure(LogConfig(level="warning"), "agent")  # an owner who uninstalls reads this output
    sys.exit(main())
