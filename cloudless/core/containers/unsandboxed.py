"""Which images may and can run under proot, which is no sandbox. The scheduler and the agent apply the same rules."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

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
    """Whether every container allows it. A policy decides for those that do not say."""
    stated = (merged(spec.security_context, each.security_context).allow_unsandboxed for each in all_containers(spec))
    return all(by_policy if each is None else each for each in stated)


def unsupported(spec: WorkloadSpec) -> str:
    """The first setting that proot cannot honour on any device; empty if there is none."""
    return next(filter(None, _unsupported(spec)), "")


def _unsupported(spec: WorkloadSpec) -> Iterator[str]:
    yield reaches_out(spec)
    asked = {
        "egress rules": spec.egress is not None,
        "shareProcessNamespace": spec.share_process_namespace,
        "persistent volumes": any(each.persistent for each in spec.volumes),
        "persistent volumes for an image's VOLUMEs": image_volumes.keeps(spec),
        "host paths": any(each.host_path for each in spec.volumes),
        "a volume's sizeLimit": any(each.ephemeral and each.ephemeral.size_limit_bytes for each in spec.volumes),
        "volumes in memory": any(each.ephemeral and each.ephemeral.memory for each in spec.volumes),
    }
    yield from (name for name, is_asked in asked.items() if is_asked)
    ephemeral = {each.name for each in spec.volumes if each.ephemeral}
    for container in all_containers(spec):
        context, limits = merged(spec.security_context, container.security_context), container.resources.limits
        profiles = (context.seccomp_profile, context.app_armor_profile)
        asked = {
            "devices": bool(container.devices),
            "hostPort": any(port.host_port for port in container.ports),
            "stdin or tty": container.stdin or container.tty,
            "limits.storage": bool(limits.storage_bytes),
            "limits.egress": bool(limits.egress_bps),
            "a runtime class": bool(context.runtime_class_name),
            "hostUsers: false": context.host_users is False,
            "sysctls": bool(context.sysctls),
            "an SELinux label": context.se_linux_options is not None,
            "a seccomp or AppArmor profile": any(each and each.type not in ("", "Unconfined") for each in profiles),
            "a subPath of an ephemeral volume": any(
                each.name in ephemeral and (each.sub_path or each.sub_path_expr) for each in container.volume_mounts
            ),
        }
        yield from (name for name, is_asked in asked.items() if is_asked)


def needed_features(spec: WorkloadSpec) -> set[str]:
    """The features that only some devices have under proot."""
    needed, ephemeral = set(), {each.name for each in spec.volumes if each.ephemeral}
    for container in all_containers(spec):
        if container.ports:
            needed.add(PORTS_FEATURE)
        shared = any(each.read_only and each.name in ephemeral for each in container.volume_mounts)
        if shared or merged(spec.security_context, container.security_context).read_only_root_filesystem:
            needed.add(READ_ONLY_FEATURE)
    return needed
