"""Prepares a container's variables, secrets, volumes and devices on the node, and builds its plan."""

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from cloudless.agent.core import health_checks
from cloudless.agent.runtime import environment, sources
from cloudless.agent.runtime.containerd import labels
from cloudless.agent.runtime.containerd.image_store.images import ImageStore, ResolvedImage
from cloudless.agent.runtime.containerd.mounts import Mounter
from cloudless.agent.runtime.containerd.oci import classes, profiles, selinux, spec
from cloudless.agent.runtime.containerd.oci.apparmor import DefaultProfile
from cloudless.agent.runtime.containerd.oci.devices import with_devices
from cloudless.agent.runtime.containerd.oci.shared_namespaces import SharedNamespaces
from cloudless.agent.runtime.containerd.persistent_volumes import PersistentVolumes
from cloudless.agent.runtime.containerd.plans import ContainerStorage, fabric_variables, user_of
from cloudless.agent.runtime.containerd.sandbox.sandbox_files import Directories
from cloudless.agent.runtime.containerd.sandbox.sandbox_names import hostname
from cloudless.agent.runtime.containerd.sandbox.sandboxes import Sandboxes
from cloudless.agent.runtime.containerd.secret_env import Process, SecretWrapper, with_secrets
from cloudless.agent.runtime.containerd.tasks import Plan
from cloudless.agent.runtime.containerd.volumes import host_paths
from cloudless.agent.runtime.containerd.volumes.image_volumes import request_lasting, with_kept
from cloudless.agent.runtime.containerd.volumes.replica_secrets import ReplicaSecrets
from cloudless.agent.runtime.containerd.volumes.rootfs import RootFilesystem
from cloudless.agent.runtime.containerd.volumes.storage import VARIABLES, Storage
from cloudless.agent.runtime.containerd.volumes.sub_paths import SubPaths
from cloudless.agent.runtime.host_access import HostAccess
from cloudless.agent.runtime.parent_cgroup import ParentCgroup
from cloudless.agent.runtime.service_accounts import CONTAINER_PATH, ServiceAccounts
from cloudless.agent.runtime_api import Sandbox
from cloudless.aio.clock import Clock
from cloudless.config import RuntimeConfig
from cloudless.core.containers.downward import NodeFacts, ReplicaFacts
from cloudless.core.containers.image_port import choose_port
from cloudless.core.containers.temporary_paths import is_temporary
from cloudless.core.rules import security as security_rules
from cloudless.core.rules.file import is_file_volume
from cloudless.core.rules.volume import mount_target, root_mount
from cloudless.core.spec import Container
from cloudless.errors import FailedPrecondition
from cloudless.git_follower.names import may_have_token


@dataclass(frozen=True, slots=True)
class PreparedStart:
    """The part of a start that needs no image."""

    owner: int
    facts: ReplicaFacts
    variables: Mapping[str, str]  # the variables that the fabric defines
    resolved: environment.Resolved
    storage: ContainerStorage
    shared: SharedNamespaces | None
    pid_namespace: Path | None = None


@dataclass(eq=False, kw_only=True)
class Planner:
    """Plans container starts. Callers hold the replica's lock. `host` is a function because the runtime detects it
    again."""

    config: RuntimeConfig
    clock: Clock
    node_name: str
    node: Callable[[], NodeFacts]
    host: Callable[[], spec.Host]
    host_access: HostAccess
    folders: Directories
    storage: Storage
    secrets: ReplicaSecrets
    persistent: PersistentVolumes
    accounts: ServiceAccounts
    sandboxes: Sandboxes
    app_armor: DefaultProfile

    def __post_init__(self) -> None:
        self.sub_paths = SubPaths(self.folders.sub_paths)
        self.mounter = Mounter(self.storage, self.sub_paths)
        self.secret_wrapper = SecretWrapper(self.folders.starts)
        self.parent = ParentCgroup(self.config.cgroup_prefix)

    async def fetch_secrets(self, sandbox: Sandbox, container: Container, lock: asyncio.Lock) -> None:
        """Fetches and stores a container's secrets, and refreshes its service account. Takes the replica's `lock`
        itself, so that it is not held while a coordinator is asked for secrets."""
        if fetched := await self.secrets.fetch(sandbox, container):
            async with lock:
                if sandbox.replica_id in self.sandboxes:
                    await self.secrets.keep(sandbox.replica_id, fetched)
        if self.accounts.outdated(sandbox):
            async with lock:
                if sandbox.replica_id in self.sandboxes:
                    await self.prepare_account(sandbox)

    def outdated(self, sandbox: Sandbox) -> bool:
        """Returns whether `update_files` has work to do. Needs no lock."""
        return sandbox.replica_id in self.sandboxes and bool(
            self.mounter.outdated(sandbox) or self.accounts.outdated(sandbox)
        )

    async def update_files(self, sandbox: Sandbox) -> None:
        """Updates the replica's file volumes and service account files, if its sandbox exists."""
        if (known := self.sandboxes.get(sandbox.replica_id)) is not None:
            await self.mounter.update_files(sandbox, self.facts(sandbox), owner=known.first_user)
            await self.prepare_account(sandbox)

    async def release(self, replica_id: str) -> None:
        """Undoes the preparations for a replica whose containers are gone."""
        self.accounts.release(replica_id)
        await self.mounter.forget(replica_id)
        await self.persistent.release(keep=lambda other: other != replica_id)

    async def prepare(self, sandbox: Sandbox, container: Container) -> PreparedStart:
        """Prepares what a start needs apart from the image: variables, secrets, ephemeral volumes and namespaces."""
        owner = self.sandboxes[sandbox.replica_id].first_user
        facts = self.facts(sandbox)
        account = await self.prepare_account(sandbox)
        address = self.config.process_address if self.sandboxes[sandbox.replica_id].host_network else ""
        variables = fabric_variables(sandbox, node_name=self.node_name, address=address)
        variables |= self.accounts.variables(sandbox, CONTAINER_PATH)
        if not may_have_token(sandbox.spec.service_account, container.image):
            account = {}
        secrets = await self.secrets.variables(sandbox.replica_id, container)
        resolved = environment.resolve(sandbox, container, facts=facts, known=variables, secrets=secrets)
        storage = await self.mounter.make(sandbox, resolved.container, facts, owner=owner)
        storage = replace(storage, secrets=resolved.secrets, account=account)
        return PreparedStart(owner, facts, variables, resolved, storage, await self.sandboxes.share(sandbox))

    async def plan(
        self, sandbox: Sandbox, prepared: PreparedStart, images: ImageStore, image: ResolvedImage, *, attempt: int
    ) -> tuple[Plan, Process]:
        """Prepares the remaining mounts and devices, and returns the start plan and the process that execs inherit."""
        owner, facts, resolved, storage, shared = (
            prepared.owner,
            prepared.facts,
            prepared.resolved,
            prepared.storage,
            prepared.shared,
        )
        container = with_kept(image.config, sandbox.spec, resolved.container)
        # A container of an earlier release may have written to a directory there, which a volume would hide.
        if sandbox.requests_volumes and not self.storage.has_image_volumes(sandbox.replica_id, container.name):
            request_lasting(image.config, container)
        storage = await self._with_persistent(storage, sandbox, container, images, image)
        storage = await self.mounter.with_image_volumes(storage, sandbox, container, image.config, owner=owner)
        of_host = await self._host_paths(sandbox, container)
        storage = replace(storage, volumes={**storage.volumes, **of_host})
        storage = await self.mounter.with_mounts(storage, sandbox, container, facts, owner=owner)
        accounts = await images.account_files(image)
        here = replace(self.host(), bounds=await asyncio.to_thread(self.parent.bounds))
        plan = self._make_plan(
            sandbox, container, replace(prepared, storage=storage), image, accounts, here, attempt=attempt
        )
        if container.devices:
            plan = await self._with_devices(plan, sandbox, container)
        if root_mount(container):
            plan = await self._with_root_volume(plan, sandbox, container, storage, images, image)
        if label := plan.spec["linux"].get("mountLabel"):
            await asyncio.to_thread(self._label, sandbox, container, storage, shared, label)
        if (chosen := _runtime_class(sandbox, container)).flags:
            wrapper = await asyncio.to_thread(self.secret_wrapper.with_flags, chosen.binary, chosen.flags)
            plan = replace(plan, binary=wrapper)
        process = Process(plan.spec["process"])
        if plan.secrets:
            plan, process = await asyncio.to_thread(self._with_secrets, plan, sandbox.replica_id, resolved)
        return plan, process

    def _label(
        self,
        sandbox: Sandbox,
        container: Container,
        storage: ContainerStorage,
        shared: SharedNamespaces | None,
        label: str,
    ) -> None:
        """Gives SELinux labels to all that the container mounts, except the user's own files. Blocks."""
        volumes = {volume.name: volume for volume in sandbox.spec.volumes}
        files = (mount for mount in container.volume_mounts if is_file_volume(volumes[mount.name]))
        own = [storage.mounts[mount_target(mount.mount_path)] for mount in files]
        own += [path for name, path in storage.volumes.items() if volumes[name].ephemeral]
        own += [*self.folders.mounted_files(sandbox.replica_id).values(), *storage.image_volumes.values()]
        own += [*storage.account.values(), *([shared.shm] if shared else [])]
        selinux.label_trees(own, label)
        external = self.persistent.external(sandbox)
        persistent = (
            path for name, path in storage.volumes.items() if volumes[name].persistent and name not in external
        )
        selinux.label_trees(persistent, selinux.VOLUME_LABEL)

    def _make_plan(
        self,
        sandbox: Sandbox,
        container: Container,
        prepared: PreparedStart,
        image: ResolvedImage,
        accounts: tuple[str, str],
        here: spec.Host,
        *,
        attempt: int,
    ) -> Plan:
        """Builds the OCI spec and labels of a container into a plan. `accounts`: the image's passwd and group. Raises
        InvalidArgument if the container can never start, and FailedPrecondition if another node could start it."""
        replica, storage = sandbox.replica_id, prepared.storage
        context = security_rules.merged(sandbox.spec.security_context, container.security_context)
        chosen = _runtime_class(sandbox, container)
        if chosen.own_kernel:
            here = replace(here, selinux_label="")
        user = user_of(sandbox, container, image, accounts)
        container_id = labels.container_id(replica, container.name)
        if storage.secrets and chosen.shim != classes.RUNC_SHIM:
            what = f"the runtime class {context.runtime_class_name} does not support secrets in environment variables"
            raise FailedPrecondition(what, reason="FeatureMissing", remedy="mount them as a volume")
        profile = None
        if (wanted := context.seccomp_profile) and wanted.type == "Localhost" and not context.privileged:
            profile = profiles.local(self.config.seccomp_dir, wanted.path)  # read at each start, as it may change
        provided = spec.SandboxResources(
            network_namespace=self.sandboxes.network_namespace(replica),
            hostname=hostname(sandbox),
            files={**self.folders.mounted_files(replica), **storage.account},
            environment=prepared.variables,
            seccomp_profile=profile,
            volumes=storage.volumes,
            read_only=frozenset(name for name, read_only in self.persistent.external(sandbox).items() if read_only),
            mounts=storage.mounts,
            image_volumes=storage.image_volumes,
            users=self.sandboxes.users(replica),
            shared=None if chosen.own_kernel else prepared.shared,
            pid_namespace=prepared.pid_namespace,
        )
        document = spec.build(
            sandbox,
            container,
            image_config=image.config,
            user=user,
            container_id=container_id,
            host=here,
            provided=provided,
        )
        written = labels.container_labels(
            replica,
            container.name,
            attempt=attempt,
            image_digest=image.digest,
            started_at_ms=self.clock.now_ms(),
            stop_signal=container.stop_signal or str(image.config.get("StopSignal") or ""),
        )
        if port := choose_port(image.config.get("ExposedPorts")):
            written[labels.IMAGE_PORT] = str(port)
        if not all(map(is_temporary, storage.image_volumes)):
            written[labels.IMAGE_VOLUMES] = "true"
        if storage.layer is not None:
            written[labels.UPPER] = str(storage.layer / "upper")
        if container.health_check is not None:
            written |= labels.health_check_labels(health_checks.of_image(image.config))
        return Plan(
            container_id=container_id,
            labels=written,
            image=image.name,
            chain_id=image.chain_id,
            spec=document,
            log=self.folders.log(replica, container.name),
            runtime=chosen.shim,
            binary=chosen.binary,
            attempt=attempt,
            upper=storage.layer,
            seeds=storage.seeds,
            users=provided.users,
            secrets=storage.secrets,
            stdin=container.stdin,
            image_digest=image.digest,
        )

    async def prepare_account(self, sandbox: Sandbox) -> dict[str, Path]:
        """Prepares the replica's service account, and returns the paths to mount, by mount path. Needs the replica's
        lock."""
        if not sandbox.spec.service_account:
            return {}
        replica = sandbox.replica_id
        await self.sandboxes.repair_network(replica)  # the relay listens in it, before the container starts
        directory = await asyncio.to_thread(self.storage.account, replica)
        await self.accounts.prepare(replica, directory, network_namespace=self.sandboxes.network_namespace(replica))
        return {CONTAINER_PATH: directory}

    def facts(self, sandbox: Sandbox) -> ReplicaFacts:
        """Returns the replica's facts, with the node's address if it uses the host's network."""
        node, known = self.node(), self.sandboxes[sandbox.replica_id]
        return sources.facts_of(sandbox, node, address=(known.host_network and node.address) or known.address)

    async def _with_persistent(
        self,
        storage: ContainerStorage,
        sandbox: Sandbox,
        container: Container,
        images: ImageStore,
        image: ResolvedImage,
    ) -> ContainerStorage:
        """Prepares the container's persistent volumes, and returns the storage with their paths added."""
        if not any(volume.persistent for volume in sandbox.spec.volumes):
            return storage
        user = user_of(sandbox, container, image, await images.account_files(image))
        paths = await self.persistent.prepare(
            sandbox,
            container,
            sources=storage.volumes,
            open_image=lambda: images.view(image),
            user=(user.uid, user.gid),
            users=self.sandboxes.users(sandbox.replica_id),
        )
        return replace(storage, volumes={**storage.volumes, **paths})

    async def _with_root_volume(
        self,
        plan: Plan,
        sandbox: Sandbox,
        container: Container,
        storage: ContainerStorage,
        images: ImageStore,
        image: ResolvedImage,
    ) -> Plan:
        """Returns the plan with its root on a volume, or with a read-only root where that is impossible."""
        # Another kernel would keep the writes to its root in its own overlay, and in a user namespace runc is denied
        # access to the volume's directory when it prepares the root.
        if _runtime_class(sandbox, container).own_kernel or self.sandboxes.users(sandbox.replica_id) is not None:
            return replace(plan, spec={**plan.spec, "root": {**plan.spec["root"], "readonly": True}})
        async with images.view(image) as mounts:
            arguments = (plan.spec, sandbox.replica_id, container, storage, RootFilesystem(mounts))
            return replace(plan, spec=await asyncio.to_thread(self.mounter.with_root_volume, *arguments))

    async def _host_paths(self, sandbox: Sandbox, container: Container) -> dict[str, Path]:
        """Checks and pins the container's hostPath volumes, and returns their paths."""
        if not any(volume.host_path for volume in sandbox.spec.volumes):
            return {}
        return await asyncio.to_thread(host_paths.pin, sandbox, container, self.host_access.of(sandbox), self.sub_paths)

    async def _with_devices(self, plan: Plan, sandbox: Sandbox, container: Container) -> Plan:
        """Returns the plan with the container's devices and GPUs, and an AppArmor profile for them."""
        cdi_dirs = [Path(directory) for directory in self.config.cdi_dirs]
        edited = await asyncio.to_thread(
            with_devices,
            plan.spec,
            container.devices,
            access=self.host_access.of(sandbox),
            cdi_dirs=cdi_dirs,
            allocated=[gpu.device.name for gpu in sandbox.gpus if gpu.container == container.name],
        )
        if edited["process"].get("apparmorProfile") == spec.APP_ARMOR_PROFILE:
            paths = [device["path"] for device in edited["linux"].get("devices", ())]
            edited["process"]["apparmorProfile"] = await asyncio.to_thread(self.app_armor.for_devices, paths)
        return replace(plan, spec=edited)

    def _with_secrets(self, plan: Plan, replica_id: str, resolved: environment.Resolved) -> tuple[Plan, Process]:
        """Returns the plan with a wrapper that adds the secrets to the environment, and the resulting process."""
        memory = self.storage.secret(replica_id, resolved.container.name, kind=VARIABLES)
        assert memory is not None
        whole = with_secrets(plan.spec, plan.secrets, resolved.secret_arguments)
        process = self.secret_wrapper.store_configuration(plan.container_id, whole, memory=memory.parent)
        return replace(plan, binary=self.secret_wrapper.program(plan.binary or "runc")), process


def _runtime_class(sandbox: Sandbox, container: Container) -> classes.RuntimeClass:
    context = security_rules.merged(sandbox.spec.security_context, container.security_context)
    return classes.choose(context.runtime_class_name)
