"""Builds the plan for one start of a container from its spec.

Pure, apart from looking up the runtime's executable and reading the owner's profiles.
"""

from __future__ import annotations

import signal
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from cloudless.agent.core import health_checks
from cloudless.agent.runtime.containerd import labels
from cloudless.agent.runtime.containerd.image_store.images import ResolvedImage
from cloudless.agent.runtime.containerd.oci import classes, profiles, spec, users
from cloudless.agent.runtime.containerd.oci.idmap import Users
from cloudless.agent.runtime.containerd.oci.seccomp import Profile
from cloudless.agent.runtime.containerd.oci.shared_namespaces import Shared
from cloudless.agent.runtime.containerd.sandbox.sandbox_files import Folders
from cloudless.agent.runtime.containerd.sandbox.sandbox_names import hostname
from cloudless.agent.runtime.containerd.tasks import Plan
from cloudless.agent.runtime.containerd.volumes.image_volumes import Seed
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.rules import security as security_rules
from cloudless.core.spec import Container, SecurityContext, WorkloadSpec
from cloudless.errors import FailedPrecondition

# glibc's range, which Docker also assumes; the agent's own C library may reserve more
_RTMIN, _RTMAX = 34, 64
_SIGNALS = {
    **{name.removeprefix("SIG"): int(number) for name, number in signal.Signals.__members__.items()},
    **{f"RTMIN+{offset}": _RTMIN + offset for offset in range(_RTMAX - _RTMIN + 1)},
    **{f"RTMAX-{offset}": _RTMAX - offset for offset in range(_RTMAX - _RTMIN + 1)},
    "RTMIN": _RTMIN,
    "RTMAX": _RTMAX,
}
_SIGTERM = 15


@dataclass(frozen=True, slots=True)
class Room:
    """A container's writable storage. `layer` None: its writable layer has no limit. `secrets`: those in its
    environment, by variable."""

    volumes: Mapping[str, Path] = field(default_factory=dict)
    layer: Path | None = None
    secrets: Mapping[str, str] = field(default_factory=dict)
    image_volumes: Mapping[str, Path] = field(default_factory=dict)  # by path in the container, parents first
    seeds: tuple[Seed, ...] = ()  # of all volumes that start with files of the image
    mounts: Mapping[str, Path] = field(default_factory=dict)  # the source of each volume mount, by `mount_target`
    account: Mapping[str, Path] = field(default_factory=dict)  # the service account's directory, by mount path
    account_variables: Mapping[str, str] = field(default_factory=dict)


def make_plan(
    sandbox: Sandbox,
    container: Container,
    *,
    image: ResolvedImage,
    accounts: tuple[str, str],
    host: spec.Host,
    network_namespace: Path | None,
    host_address: str,
    own_users: Users | None,
    shared: Shared | None,
    folders: Folders,
    seccomp_dir: Path,
    room: Room,
    node_name: str,
    attempt: int,
    now_ms: int,
) -> Plan:
    """`container` is resolved (`environment.resolve`). `accounts`: the image's passwd and group. `host_address`: passed
    to programs on the host's network. Raises InvalidArgument where the container can never start, FailedPrecondition
    where another node could start it."""
    context = security_rules.merged(sandbox.spec.security_context, container.security_context)
    chosen = classes.choose(context.runtime_class_name)
    user = user_of(sandbox, container, image, accounts)
    container_id = labels.container_id(sandbox.replica_id, container.name)
    environment = fabric_variables(sandbox, node_name=node_name, address="" if network_namespace else host_address)
    secrets = room.secrets
    if secrets and chosen.shim != classes.RUNC_SHIM:
        what = f"the runtime class {context.runtime_class_name} does not support secrets in environment variables"
        raise FailedPrecondition(what, reason="FeatureMissing", remedy="mount them as a volume")
    document = spec.build(  # a Localhost profile is read at each start, as its owner may have changed it
        sandbox,
        container,
        image_config=image.config,
        user=user,
        container_id=container_id,
        host=host,
        surroundings=spec.Surroundings(
            network_namespace=network_namespace,
            hostname=hostname(sandbox),
            files={**folders.mounted_files(sandbox.replica_id), **room.account},
            environment={**environment, **room.account_variables},
            seccomp_profile=_local_profile(context, seccomp_dir),
            volumes=room.volumes,
            mounts=room.mounts,
            image_volumes=room.image_volumes,
            users=own_users,
            # the other shims run each container on a kernel of its own
            shared=shared if chosen.shim == classes.RUNC_SHIM else None,
        ),
    )
    written = labels.container_labels(
        sandbox.replica_id,
        container.name,
        attempt=attempt,
        image_digest=image.digest,
        started_at_ms=now_ms,
        stop_signal=container.stop_signal or str(image.config.get("StopSignal") or ""),
    )
    if container.health_check is not None:
        written |= labels.health_check_labels(health_checks.of_image(image.config))
    return Plan(
        container_id=container_id,
        labels=written,
        image=image.name,
        chain_id=image.chain_id,
        spec=document,
        log=folders.log(sandbox.replica_id, container.name),
        runtime=chosen.shim,
        binary=chosen.binary,
        attempt=attempt,
        upper=room.layer,
        seeds=room.seeds,
        users=own_users,
        secrets=secrets,
        stdin=container.stdin,
    )


def fabric_variables(sandbox: Sandbox, *, node_name: str, address: str) -> dict[str, str]:
    """The variables that every container gets. `address`: where a program on the host's network listens; empty for
    others."""
    optional = {"CLOUDLESS_NODE": node_name, "CLOUDLESS_ADDRESS": address}
    return {
        "CLOUDLESS_REPLICA": sandbox.replica_id,
        "CLOUDLESS_WORKLOAD": sandbox.workload,
        "CLOUDLESS_NAMESPACE": sandbox.namespace,
    } | {name: value for name, value in optional.items() if value}


def user_of(sandbox: Sandbox, container: Container, image: ResolvedImage, accounts: tuple[str, str]) -> users.User:
    """The user that the container runs as, who is a member of the replica's `fsGroup`. Raises InvalidArgument."""
    context = security_rules.merged(sandbox.spec.security_context, container.security_context)
    passwd, group = accounts
    user = users.resolve(
        str(image.config.get("User") or ""),
        run_as_user=context.run_as_user,
        run_as_group=context.run_as_group,
        non_root=bool(context.run_as_non_root),
        passwd=passwd,
        group=group,
        user_name=context.user,
        group_name=context.group,
        additional=context.supplemental_groups,
    )
    shared = fs_group_of(sandbox.spec)
    return user if shared is None or shared in user.groups else replace(user, groups=(*user.groups, shared))


def fs_group_of(workload: WorkloadSpec) -> int | None:
    return workload.security_context.fs_group if workload.security_context is not None else None


def signal_number(name: str) -> int:
    """The number of an image's STOPSIGNAL: a name with or without SIG, or a number. Unknown ones give SIGTERM."""
    if name.isdecimal():
        number = int(name[:4])
        return number if 0 < number <= _RTMAX else _SIGTERM
    return _SIGNALS.get(name.upper().removeprefix("SIG"), _SIGTERM)


def _local_profile(context: SecurityContext, directory: Path) -> Profile | None:
    wanted = context.seccomp_profile
    if wanted is None or wanted.type != "Localhost" or context.privileged:
        return None
    return profiles.local(directory, wanted.path)
