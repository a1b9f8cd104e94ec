"""Implements the Runtime protocol for images without a container runtime: the process runtime, running proot."""

import asyncio
import dataclasses
import json
import os
import resource
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from cloudless.agent.core import health_checks
from cloudless.agent.images import builtin_images
from cloudless.agent.images.peers import Neighbours
from cloudless.agent.images.pins import Origin
from cloudless.agent.images.pulls import Tell
from cloudless.agent.images.reference import PullSecrets
from cloudless.agent.images.registries.credentials import AskSecrets
from cloudless.agent.runtime import step_variables, variables
from cloudless.agent.runtime.containerd.oci import spec as oci
from cloudless.agent.runtime.containerd.oci import users
from cloudless.agent.runtime.containerd.plans import signal_number
from cloudless.agent.runtime.containerd.sandbox.sandbox_names import hostname
from cloudless.agent.runtime.process import confine, memory, records, state
from cloudless.agent.runtime.process.runtime import ACCOUNT, ProcessRuntime
from cloudless.agent.runtime.proot import guest, launcher
from cloudless.agent.runtime.proot.images import Images, Unpacked
from cloudless.agent.runtime.service_accounts import CONTAINER_PATH
from cloudless.agent.runtime_api import ContainerView, FileAccess, Image, ImageBlob, Sandbox, StepDirectory
from cloudless.aio.clock import Clock
from cloudless.config import AgentConfig
from cloudless.core import unsandboxed
from cloudless.core.containers import loopback
from cloudless.core.containers.image_port import choose_port
from cloudless.core.model import Feature, RuntimeInfo
from cloudless.core.rules.file import path_parts
from cloudless.core.rules.volume import mount_target
from cloudless.core.spec import Container
from cloudless.errors import FailedPrecondition
from cloudless.git_follower.names import may_have_token
from cloudless.workflow import step_jobs

_PULL_PROGRESS_S: Final = 1.0
# proot 5.1.0 also reserves 16 MiB of heap for each process, which counts against RLIMIT_DATA.
_OWN_BYTES: Final = 32 * 2**20
_OWN_PIDS: Final = 2


class ProotRuntime(ProcessRuntime):
    """Runs images under proot. `directory` is laid out like the process runtime's, but is separate. `allowed`: whether
    the owner agrees now. The other arguments are the process runtime's."""

    name = unsandboxed.RUNTIME
    secrets_in_files = False

    def __init__(self, directory: Path, images: Images, *, allowed: Callable[[], bool], **others: Any) -> None:
        super().__init__(directory, **others)
        self._images = images
        self._allowed = allowed
        self._launcher: launcher.Launcher | None = None
        self._unpacked: dict[tuple[str, str], Unpacked] = {}  # for the next start, by (replica, container)

    async def start(self) -> None:
        """Starts the process runtime, and then opens the image store."""
        await super().start()
        await self._images.open()

    async def close(self) -> None:
        """Closes the image store and the process runtime, and leaves the replicas running."""
        await self._images.close()
        await super().close()

    async def _found(self) -> launcher.Launcher:
        """Returns the launcher, finding proot at first use. Raises FailedPrecondition with the reason why no image can
        run."""
        if not self._allowed():
            raise FailedPrecondition(unsandboxed.OWNER_REFUSES, reason="FeatureMissing")
        async with self._lock("/launcher"):
            if self._launcher is None:
                self._launcher = await asyncio.to_thread(launcher.find, self._images.store.root)
        return self._launcher

    async def describe(self) -> tuple[RuntimeInfo, tuple[Feature, ...]]:
        try:
            found = await self._found()
        except FailedPrecondition as error:
            return RuntimeInfo(self.name, "", False, error.message), ()
        features = await asyncio.to_thread(_features, self._ready())
        flaw = "; this version can crash programs that start others, if their glibc is older than 2.34"
        detail = "no sandbox: see proot.sandbox" + (flaw if found.loses_heap else "")
        return RuntimeInfo(self.name, found.version, True, detail), features

    def _address_for(self, replica_id: str) -> str:
        """Returns a free loopback address for the replica if calls are brokered, or else the shared one."""
        if not self._ready().brokered:
            return self._address
        return loopback.address_for(replica_id, taken={folder.address for folder in state.replicas(self._directory)})

    async def _check(self, sandbox: Sandbox) -> None:
        """Raises FailedPrecondition unless the replica may and can run under proot. The scheduler checks the same, but
        a node's runtimes and the policies may have changed since."""
        await self._found()
        if not unsandboxed.is_allowed(sandbox.spec, by_policy=sandbox.unsandboxed):
            raise FailedPrecondition(unsandboxed.WORKLOAD_REFUSES, reason="FeatureMissing")
        if what := unsandboxed.unsupported(sandbox.spec):
            raise FailedPrecondition(f"proot cannot provide {what}", reason="FeatureMissing")

    async def remove_sandbox(self, replica_id: str) -> None:
        """Deletes the replica's unpacked but unused images, and then removes its sandbox."""
        for key in [key for key in self._unpacked if key[0] == replica_id]:
            await asyncio.to_thread(state.delete, self._unpacked.pop(key).root)
        await super().remove_sandbox(replica_id)

    async def prepare_image(self, sandbox: Sandbox, container: Container, *, tell: Tell) -> str:
        """Pulls and also unpacks the container's image, which may take longer than a start may."""
        await self._check(sandbox)
        await super().prepare_image(sandbox, container, tell=tell)
        attempt = state.ReplicaDirectory(self._directory, sandbox.replica_id).attempt(container.name)
        ran = records.one(attempt.spec(), "image_digest") if attempt is not None else ""
        note = await self._images.prepare(sandbox, container, tell=tell, ran=ran)
        key = (sandbox.replica_id, container.name)
        if stale := self._unpacked.pop(key, None):
            await asyncio.to_thread(state.delete, stale.root)
        self._unpacked[key] = await self._images.unpack(sandbox, container, state.trash_in(self._directory))
        if not self._ready().brokered and self._unpacked[key].config.get("ExposedPorts"):
            what = f"the image {container.image} is a server: {_why_no_ports(self._ready())}"
            raise FailedPrecondition(what, reason="FeatureMissing")
        return note

    async def start_container(self, sandbox: Sandbox, container: Container, *, attempt: int) -> ContainerView:
        """Unpacks the image if needed, starts the container, and deletes an unpacked copy that is unused."""
        key = (sandbox.replica_id, container.name)
        present = self._watches.settled(self._folder(sandbox.replica_id), container.name)
        if key not in self._unpacked and not (present and (present.exit is None or present.number >= attempt)):
            await self.prepare_image(sandbox, container, tell=lambda *_: None)
        try:
            return await super().start_container(sandbox, container, attempt=attempt)
        finally:
            if unused := self._unpacked.pop(key, None):
                await asyncio.to_thread(state.delete, unused.root)

    def _own_variables(self, container: Container, folder: state.ReplicaDirectory) -> Mapping[str, str]:
        return {"CLOUDLESS_ADDRESS": folder.address}

    def _account_path(self, in_memory: str) -> str:
        """Returns the fixed path at which a container sees its service account."""
        return CONTAINER_PATH

    def _program(self, container: Container, folder: state.ReplicaDirectory) -> Container:
        """Returns the container with its memory and pids limits raised for proot and the guest's first process."""
        limits = container.resources.limits
        limits = dataclasses.replace(
            limits,
            memory_bytes=limits.memory_bytes and limits.memory_bytes + _OWN_BYTES,
            pids=limits.pids and limits.pids + _OWN_PIDS,
        )
        return dataclasses.replace(container, resources=dataclasses.replace(container.resources, limits=limits))

    def _record(
        self, sandbox: Sandbox, container: Container, folder: state.ReplicaDirectory, group: str
    ) -> dict[str, object]:
        """Moves the unpacked image into place, lays out its mounts, and returns the launch record that runs proot."""
        confinement, found, image = self._ready(), self._launcher, self._unpacked[sandbox.replica_id, container.name]
        assert found is not None
        root, context = guest.root_of(folder, container.name), confine.merged(sandbox, container)
        root.parent.mkdir(mode=0o700, exist_ok=True)
        state.delete(root)
        image.root.rename(root)
        user = users.resolve(
            str(image.config.get("User") or ""),
            run_as_user=context.run_as_user,
            run_as_group=context.run_as_group,
            non_root=bool(context.run_as_non_root),
            passwd=guest.read_text(root, "/etc/passwd"),
            group=guest.read_text(root, "/etc/group"),
            user_name=context.user,
            group_name=context.group,
        )
        working_dir = oci.checked_directory(container.working_dir or str(image.config.get("WorkingDir") or "/"))
        directories = guest.directories(sandbox, container, image.config, folder=folder, root=root)
        mounted = {mount_target(mount.mount_path) for mount in container.volume_mounts}
        writable, readable = self._mounts(sandbox, container, folder, directories)
        binds = {**writable, **readable, **guest.device_files(), **found.binds}
        guest.complete(root, binds, hostname=hostname(sandbox), working_dir=working_dir)
        (readable if context.read_only_root_filesystem else writable)["/"] = root
        return {
            "arg": oci.arguments(container, image.config),
            "env": self._environment(sandbox, container, folder, image.config, home=user.home),
            "home": str(folder.work),
            "working_dir": working_dir,
            "ulimit": [
                f"{getattr(resource, f'RLIMIT_{limit.name.upper()}')}:{limit.soft}:{limit.hard}"
                for limit in container.ulimits
            ],
            **confine.limits(container, folder=folder, group=group, confinement=confinement, uid=os.geteuid()),
            **found.fields(root, binds, uid=user.uid, gid=user.gid, scratch=folder.work),
            **found.confined(
                confinement,
                writable=[folder.work, *writable.values()],
                readable=list(readable.values()),
                address=folder.address,
            ),
            **_about(image, container),
            "volume": [f"{path}:{at}" for at, path in directories.items() if at in mounted],
            "image_volume": [f"{path}:{at}" for at, path in directories.items() if at not in mounted],
        }

    def _mounts(
        self,
        sandbox: Sandbox,
        container: Container,
        folder: state.ReplicaDirectory,
        directories: Mapping[str, Path],
    ) -> tuple[dict[str, Path], dict[str, Path]]:
        """Creates the container's file volumes, and returns the sources of its writable and its read-only mounts, by
        mount path."""
        mounted = {mount_target(mount.mount_path): mount for mount in container.volume_mounts}
        readable = {at: path for at, path in directories.items() if at in mounted and mounted[at].read_only}
        writable = {"/dev/shm": memory.shared(folder.path)}  # noqa: S108 (in the guest)
        writable |= {at: path for at, path in directories.items() if at not in readable}
        others = {path_parts(at): path for at, path in directories.items()}
        trees = self._file_mounts(sandbox, container, folder).create(others)
        readable |= {"/" + "/".join(parts): path for parts, path in trees.items()}
        if sandbox.spec.service_account and may_have_token(sandbox.spec.service_account, container.image):
            readable[CONTAINER_PATH] = memory.ensure(folder.path, other_user=False) / ACCOUNT
        return writable, readable

    def _environment(
        self,
        sandbox: Sandbox,
        container: Container,
        folder: state.ReplicaDirectory,
        config: Mapping[str, object],
        *,
        home: str,
    ) -> list[str]:
        """Returns `NAME=value` for the defaults, overridden by the image's, replica's and container's own."""
        stated = config.get("Env")
        of_image = [entry for entry in stated if isinstance(entry, str)] if isinstance(stated, list) else []
        found = {"PATH": oci.DEFAULT_PATH, "HOME": home, "HOSTNAME": hostname(sandbox)}
        found |= {name: value for name, _, value in (entry.partition("=") for entry in of_image) if name}
        found |= {**self._variables(sandbox, folder), **variables.values_of(container, {})}
        return [f"{name}={value}" for name, value in found.items()]

    async def files(self, replica_id: str, container: str) -> FileAccess:
        """Raises `FailedPrecondition`, because files cannot be copied under proot."""
        raise FailedPrecondition(
            "files cannot be copied to or from a replica under proot",
            reason="FeatureMissing",
            remedy=f"use tar, as in `cloudlessctl exec {replica_id} -- tar -cC /data . >data.tar`",
        )

    async def step_directory(self, sandbox: Sandbox) -> StepDirectory:
        """Creates the replica's step directory, and returns its paths on the host and in the container."""
        path = guest.volume_of(self._folder(sandbox.replica_id), step_jobs.VOLUME)
        path.mkdir(exist_ok=True)
        return StepDirectory(path, step_variables.MOUNT_PATH)

    async def pull_image(self, reference: str, *, tell: Tell) -> Image:
        await self._found()
        return await self._images.manager.pull(reference, tell=tell, every_s=_PULL_PROGRESS_S)

    async def fetch_ahead(self, sandbox: Sandbox, *, tell: Tell) -> str:
        """Pulls the sandbox's image in advance, and returns its manifest digest."""
        await self._found()
        (container,) = sandbox.spec.containers
        self._images.manager.pulls.end_backoff(container.image)
        await self._images.prepare(sandbox, container, tell=tell)
        return self._images.store.get(await self._images.local_name(sandbox, container)).manifest

    async def was_pulled(self, reference: str) -> bool:
        return await self._images.store.origin(reference) is Origin.PULLED

    async def resolve_tag(self, reference: str, *, cached: bool, secrets: PullSecrets | None) -> str:
        return await self._images.pins.resolve(reference, cached=cached, secrets=secrets)

    async def check_platform(self, name: str, digest: str, *, cached: bool, secrets: PullSecrets | None) -> None:
        await self._images.pins.check_platform(name, digest, cached=cached, secrets=secrets)

    async def pull_digest(self, reference: str, digest: str, *, tell: Tell, secrets: PullSecrets | None) -> None:
        await self._found()
        await self._images.pins.pull(reference, digest, tell=tell, secrets=secrets)

    async def import_image(self, archive: Path, *, reference: str = "") -> Sequence[Image]:
        await self._found()
        return await self._images.store.import_archive(archive, reference=reference)

    async def prune_images(
        self, keep: frozenset[str], *, unused_for_ms: int, enough: Callable[[], bool] | None = None
    ) -> Sequence[Image]:
        """Removes and returns the images unused for this long, except those kept or used by a container."""
        attempts = (folder.attempt(name) for folder in state.replicas(self._directory) for name in folder.containers())
        used = {records.one(attempt.spec(), "image") for attempt in attempts if attempt is not None}
        return await self._images.store.prune(keep | used, unused_for_ms=unused_for_ms, enough=enough)

    async def images(self) -> Sequence[Image]:
        return self._images.store.images()

    async def image_blob(self, repository: str, digest: str) -> ImageBlob:
        return self._images.store.blob(repository, digest)


def proot_runtime(
    config: AgentConfig,
    clock: Clock,
    *,
    allowed: Callable[[], bool] = lambda: False,
    neighbours: Neighbours | None = None,
    ask_secrets: AskSecrets | None = None,
    **others: object,
) -> ProotRuntime:
    """Creates the runtime in an agent's data directory. `others` are the process runtime's arguments."""
    directory = config.data_dir / unsandboxed.RUNTIME
    images = Images(
        directory / ".images",  # no replica has such a name
        config.registries,
        spool=config.data_dir / "spool",
        now_ms=clock.now_ms,
        neighbours=neighbours or Neighbours(jitter=lambda: 0.0),
        ask_secrets=ask_secrets,
    )
    prefix = f"{config.runtime.cgroup_prefix}/{unsandboxed.RUNTIME}"
    return ProotRuntime(directory, images, allowed=allowed, clock=clock, cgroup_prefix=prefix, **others)


def _about(image: Unpacked, container: Container) -> dict[str, str | int]:
    """Returns the fields of a launch record that describe the image, which `Attempt` reports."""
    fields: dict[str, str | int] = {
        "image": image.name,
        "image_digest": image.digest,
        "tag_digest": image.tag_digest,
        "image_port": choose_port(image.config.get("ExposedPorts")),
        "stop_signal": signal_number(container.stop_signal or str(image.config.get("StopSignal") or "")),
    }
    if container.health_check is not None and (check := health_checks.of_image(image.config)) is not None:
        fields["health_check"] = json.dumps(dataclasses.asdict(check))
    return fields


def _why_no_ports(confinement: confine.Confinement) -> str:
    """Returns why a replica cannot listen on ports safely here, or "" if the broker is available."""
    if confinement.brokered:
        return ""
    cause = "the agent runs under proot" if confinement.has("proot") else confinement.probes["broker"].detail
    return (
        f"listeners would be open to the device's network, and ports below 1024 refused ({cause}); serve with a "
        "process that listens on $CLOUDLESS_ADDRESS, or use another node"
    )


def _features(confinement: confine.Confinement) -> tuple[Feature, ...]:
    """Returns the features of the proot runtime on this node. Blocks."""
    of_processes = {feature.name: feature for feature in confinement.features()}
    files, no_memory = of_processes["process.files"], memory.problem()
    exposed = (
        "it can read and change every file of the agent's user, such as the node's key and other replicas' secrets"
    )
    if files.available and not confinement.has("proot"):
        exposed = "Landlock hides the node's key and other replicas' files"
        exposed += "" if confinement.landlock_abi >= 6 else ", but it can kill that user's processes"
    ports = _why_no_ports(confinement) or "listeners stay on a loopback address, and ports below 1024 work"
    programs = {program.feature: builtin_images.why_unavailable(program) for program in builtin_images.PROGRAMS}
    return (
        Feature("proot.sandbox", False, f"a replica runs as the agent's user, on the device's network; {exposed}"),
        Feature(unsandboxed.PORTS_FEATURE, confinement.brokered, ports),
        dataclasses.replace(files, name=unsandboxed.READ_ONLY_FEATURE),
        Feature("proot.secrets", True, f"on the disk, because {no_memory}" if no_memory else "from memory"),
        *(Feature(name, not why_not, why_not or "assembled on this node") for name, why_not in programs.items()),
    )
