"""Prepares what a container needs on the node (variables, secrets, volumes, devices), and makes its plan."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace
from pathlib import Path

from cloudless.agent.runtime import environment, sources
from cloudless.agent.runtime.containerd import host
from cloudless.agent.runtime.containerd.client import Client
from cloudless.agent.runtime.containerd.image_store.images import ImageStore, ResolvedImage
from cloudless.agent.runtime.containerd.mounts import Rooms
from cloudless.agent.runtime.containerd.oci import spec
from cloudless.agent.runtime.containerd.oci.devices import with_devices
from cloudless.agent.runtime.containerd.oci.shared_namespaces import Shared
from cloudless.agent.runtime.containerd.persistent_volumes import PersistentVolumes, image_files
from cloudless.agent.runtime.containerd.plans import Room, fabric_variables, make_plan, user_of
from cloudless.agent.runtime.containerd.sandbox.sandbox_files import Folders
from cloudless.agent.runtime.containerd.sandbox.sandboxes import Sandboxes
from cloudless.agent.runtime.containerd.secret_env import Process, Starter, with_secrets
from cloudless.agent.runtime.containerd.tasks import Plan
from cloudless.agent.runtime.containerd.volumes import host_paths
from cloudless.agent.runtime.containerd.volumes.image_volumes import with_kept
from cloudless.agent.runtime.containerd.volumes.replica_secrets import ReplicaSecrets
from cloudless.agent.runtime.containerd.volumes.storage import VARIABLES, Storage
from cloudless.agent.runtime.containerd.volumes.sub_paths import SubPaths
from cloudless.agent.runtime.host_access import HostAccess
from cloudless.agent.runtime.parent_cgroup import ParentCgroup
from cloudless.agent.runtime.service_accounts import CONTAINER_PATH, ServiceAccounts
from cloudless.agent.runtime_api import Sandbox
from cloudless.aio.clock import Clock
from cloudless.config import RuntimeConfig
from cloudless.core.downward import NodeFacts, ReplicaFacts
from cloudless.core.spec import Container


@dataclass(frozen=True, slots=True)
class Draft:
    """The part of a start that needs no image."""

    owner: int
    facts: ReplicaFacts
    resolved: environment.Resolved
    room: Room
    shared: Shared | None


@dataclass(frozen=True, slots=True, kw_only=True)
class Planner:
    """Callers hold the replica's lock. `host` and `client` are functions because the runtime replaces both."""

    config: RuntimeConfig
    clock: Clock
    node_name: str
    node: Callable[[], NodeFacts]
    host: Callable[[], spec.Host]
    client: Callable[[], Client]
    host_access: HostAccess
    folders: Folders
    storage: Storage
    sub_paths: SubPaths
    rooms: Rooms
    secrets: ReplicaSecrets
    persistent: PersistentVolumes
    accounts: ServiceAccounts
    sandboxes: Sandboxes
    starter: Starter
    parent: ParentCgroup

    async def draft(self, sandbox: Sandbox, container: Container) -> Draft:
        owner = self.sandboxes[sandbox.replica_id].first_user
        facts = self.facts(sandbox)
        account = await self.prepare_account(sandbox)
        resolved = await self._resolve(sandbox, container, facts)
        container = resolved.container
        room = replace(await self.rooms.make(sandbox, container, facts, owner=owner), secrets=resolved.secrets)
        room = replace(room, account=account, account_variables=self.accounts.variables(sandbox, CONTAINER_PATH))
        shared = await self.sandboxes.share(sandbox)
        return Draft(owner, facts, resolved, room, shared)

    async def plan(
        self, sandbox: Sandbox, draft: Draft, images: ImageStore, image: ResolvedImage, *, attempt: int
    ) -> tuple[Plan, Process]:
        owner, facts, resolved, room, shared = draft.owner, draft.facts, draft.resolved, draft.room, draft.shared
        container, account = with_kept(image.config, sandbox.spec, resolved.container), room.account
        room = await self._with_persistent(room, sandbox, container, images, image)
        room = await self.rooms.with_image_volumes(room, sandbox, container, image.config, owner=owner)
        of_host = await self._host_paths(sandbox, container)
        room = replace(room, volumes={**room.volumes, **of_host})
        room = await self.rooms.with_mounts(room, sandbox, container, facts, owner=owner)
        plan = make_plan(
            sandbox,
            container,
            image=image,
            accounts=await images.account_files(image),
            host=replace(self.host(), bounds=await asyncio.to_thread(self.parent.bounds)),
            network_namespace=self.sandboxes.network_namespace(sandbox.replica_id),
            host_address=self.config.process_address,
            own_users=self.sandboxes.users(sandbox.replica_id),
            shared=shared,
            folders=self.folders,
            seccomp_dir=self.config.seccomp_dir,
            room=room,
            node_name=self.node_name,
            attempt=attempt,
            now_ms=self.clock.now_ms(),
        )
        if container.devices:
            plan = await self._with_devices(plan, container)
        if label := plan.spec["linux"].get("mountLabel"):
            shown = [path for name, path in room.volumes.items() if name not in of_host]  # those keep their labels
            shown += self.folders.mounted_files(sandbox.replica_id).values()
            shown += [each for each in room.mounts.values() if each.is_relative_to(self.folders.volumes)]
            shown += [*room.image_volumes.values(), *account.values(), *([shared.shm] if shared else [])]
            await asyncio.to_thread(host.set_selinux_label, shown, label)
        process = Process(plan.spec["process"])
        if plan.secrets:
            plan, process = await asyncio.to_thread(self._with_secrets, plan, sandbox.replica_id, resolved)
        return plan, process

    async def prepare_account(self, sandbox: Sandbox) -> dict[str, Path]:
        """What to mount, by mount path. Needs the replica's lock."""
        if not sandbox.spec.service_account:
            return {}
        replica = sandbox.replica_id
        directory = await asyncio.to_thread(self.storage.account, replica)
        await self.accounts.prepare(replica, directory, network_namespace=self.sandboxes.network_namespace(replica))
        return {CONTAINER_PATH: directory}

    def facts(self, sandbox: Sandbox) -> ReplicaFacts:
        node, known = self.node(), self.sandboxes[sandbox.replica_id]
        return sources.facts_of(sandbox, node, address=(known.host_network and node.address) or known.address)

    async def _resolve(self, sandbox: Sandbox, container: Container, facts: ReplicaFacts) -> environment.Resolved:
        address = self.config.process_address if self.sandboxes[sandbox.replica_id].host_network else ""
        known = fabric_variables(sandbox, node_name=self.node_name, address=address)
        known |= self.accounts.variables(sandbox, CONTAINER_PATH)
        secrets = await self.secrets.variables(sandbox.replica_id, container)
        return environment.resolve(sandbox, container, facts=facts, known=known, secrets=secrets)

    async def _with_persistent(
        self, room: Room, sandbox: Sandbox, container: Container, images: ImageStore, image: ResolvedImage
    ) -> Room:
        if not any(volume.persistent for volume in sandbox.spec.volumes):
            return room
        user = user_of(sandbox, container, image, await images.account_files(image))
        paths = await self.persistent.prepare(
            sandbox,
            container,
            sources=room.volumes,
            open_image=lambda: image_files(self.client(), snapshotter=images.snapshotter, chain_id=image.chain_id),
            user=(user.uid, user.gid),
            users=self.sandboxes.users(sandbox.replica_id),
        )
        return replace(room, volumes={**room.volumes, **paths})

    async def _host_paths(self, sandbox: Sandbox, container: Container) -> dict[str, Path]:
        if not any(volume.host_path for volume in sandbox.spec.volumes):
            return {}
        return await asyncio.to_thread(host_paths.pin, sandbox, container, self.host_access, self.sub_paths)

    async def _with_devices(self, plan: Plan, container: Container) -> Plan:
        cdi_dirs = [Path(directory) for directory in self.config.cdi_dirs]
        edited = await asyncio.to_thread(
            with_devices, plan.spec, container.devices, access=self.host_access, cdi_dirs=cdi_dirs
        )
        return replace(plan, spec=edited)

    def _with_secrets(self, plan: Plan, replica_id: str, resolved: environment.Resolved) -> tuple[Plan, Process]:
        """The plan with a wrapper that adds the secrets to the environment, and the resulting process."""
        memory = self.storage.secret(replica_id, resolved.container.name, kind=VARIABLES)
        assert memory is not None
        whole = with_secrets(plan.spec, plan.secrets, resolved.secret_arguments)
        process = self.starter.tell(plan.container_id, whole, memory=memory.parent)
        return replace(plan, binary=self.starter.program(plan.binary or "runc")), process
