"""Derives a container's storage, variables, user and stop signal for one start from its spec. Pure."""

import signal
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from cloudless.agent.runtime.containerd.image_store.images import ResolvedImage
from cloudless.agent.runtime.containerd.oci import users
from cloudless.agent.runtime.containerd.volumes.image_volumes import Seed
from cloudless.agent.runtime.environment import identity
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.rules import security as security_rules
from cloudless.core.spec import Container, WorkloadSpec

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
class ContainerStorage:
    """Describes a container's writable storage. `layer` None: its writable layer has no limit. `secrets`: the secrets
    in its environment, by variable."""

    volumes: Mapping[str, Path] = field(default_factory=dict)
    layer: Path | None = None
    secrets: Mapping[str, str] = field(default_factory=dict)
    image_volumes: Mapping[str, Path] = field(default_factory=dict)  # by path in the container, parents first
    seeds: tuple[Seed, ...] = ()  # one for each volume that starts with files of the image
    mounts: Mapping[str, Path] = field(default_factory=dict)  # the source of each volume mount, by `mount_target`
    account: Mapping[str, Path] = field(default_factory=dict)  # the service account's directory, by mount path


def fabric_variables(sandbox: Sandbox, *, node_name: str, address: str) -> dict[str, str]:
    """Returns the variables that every container gets. `address`: the listen address on the host's network; empty if
    the replica has its own network."""
    return identity(sandbox, node_name=node_name) | ({"CLOUDLESS_ADDRESS": address} if address else {})


def user_of(sandbox: Sandbox, container: Container, image: ResolvedImage, accounts: tuple[str, str]) -> users.User:
    """Returns the user that the container runs as, with the replica's `fsGroup` among its groups. Raises
    InvalidArgument."""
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
    """Returns the number of an image's STOPSIGNAL: a name with or without SIG, or a number. Unknown ones give
    SIGTERM."""
    if name.isdecimal():
        number = int(name[:4])
        return number if 0 < number <= _RTMAX else _SIGTERM
    return _SIGNALS.get(name.upper().removeprefix("SIG"), _SIGTERM)
