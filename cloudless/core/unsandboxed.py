"""Decides which images may and can run under proot, which is no sandbox. The scheduler and the agent both use it."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.core.containers.runtime_support import refusals
from cloudless.core.rules.security import merged, reaches_out
from cloudless.core.spec import WorkloadSpec, all_containers
from cloudless.core.translated import image_volumes

RUNTIME: Final = "proot"
PORTS_FEATURE: Final = "proot.ports"
READ_ONLY_FEATURE: Final = "proot.read-only"
OWNER_REFUSES: Final = (
    "proot is no sandbox, and the device's owner has not agreed to it: "
    "`cloudless-agent owner set --allow-unsandboxed true`"
)
WORKLOAD_REFUSES: Final = (
    "images run here only under proot, which is no sandbox: set securityContext.allowUnsandboxed to true, or "
    "allowUnsandboxed in a policy of the namespace"
)


def is_allowed(spec: WorkloadSpec, *, by_policy: bool) -> bool:
    """Returns whether every container allows running under proot. A policy decides for those that do not say."""
    stated = (
        merged(spec.security_context, container.security_context).allow_unsandboxed
        for container in all_containers(spec)
    )
    return all(by_policy if allows is None else allows for allows in stated)


def unsupported(spec: WorkloadSpec) -> str:
    """Returns the first setting that proot cannot honour on any node; empty if there is none."""
    return next(filter(None, _unsupported(spec)), "")


def _unsupported(spec: WorkloadSpec) -> Iterator[str]:
    """Yields the names of the spec's settings that proot cannot honour. The first may be empty."""
    yield reaches_out(spec)
    contexts = [merged(spec.security_context, container.security_context) for container in all_containers(spec)]
    for part in (spec, *all_containers(spec), *contexts):
        yield from (refusal.message for _, refusal in refusals(part, RUNTIME))
    if image_volumes.keeps(spec):
        yield "persistent volumes for an image's VOLUMEs"
    ephemeral = {volume.name for volume in spec.volumes if volume.ephemeral}
    mounts = (mount for container in all_containers(spec) for mount in container.volume_mounts)
    if any(mount.name in ephemeral and (mount.sub_path or mount.sub_path_expr) for mount in mounts):
        yield "a subPath of an ephemeral volume"


def needed_features(spec: WorkloadSpec) -> set[str]:
    """Returns the features that the spec needs under proot and that only some nodes have."""
    needed, ephemeral = set(), {volume.name for volume in spec.volumes if volume.ephemeral}
    for container in all_containers(spec):
        if container.ports:
            needed.add(PORTS_FEATURE)
        shared = any(mount.read_only and mount.name in ephemeral for mount in container.volume_mounts)
        if shared or merged(spec.security_context, container.security_context).read_only_root_filesystem:
            needed.add(READ_ONLY_FEATURE)
    return needed
