"""Implements the security context condition, which checks each field of a container's security context."""

from collections.abc import Callable, Sequence
from typing import Final

from cloudless.coordinator.access.core.policy.facts import ContainerContext, Item
from cloudless.coordinator.access.core.policy.patterns import Patterns, Ranges
from cloudless.core import unsandboxed
from cloudless.core.policy import SecurityContextCondition, SELinuxCondition
from cloudless.core.spec import SecurityProfile

_DEFAULT_PROFILE: Final = "RuntimeDefault"
_CLASS_OF: Final = {"image": "runc", "module": "wasm", "process": "process"}

_Fault = tuple[str, str]
_Part = Callable[[ContainerContext], "_Fault | None"]


def security_context(condition: SecurityContextCondition) -> Callable[[Item], Sequence[_Fault] | None]:
    """Returns a check for a container's effective security context. Raises ValueError for invalid ranges."""
    containers = Patterns(condition.containers)
    parts = list(_field_checks(condition))

    def judge(item: Item) -> Sequence[_Fault] | None:
        """Returns the container's faults as (path, message), or None if the condition does not cover it."""
        container: ContainerContext = item.value
        if not containers.match(container.name):
            return None
        return [fault for part in parts if (fault := part(container)) is not None]

    return judge


def _field_checks(condition: SecurityContextCondition) -> list[_Part]:
    """Returns a check for each field of the security context that the condition restricts."""
    parts: list[_Part] = []
    if condition.run_as_non_root is not None:
        parts.append(_non_root_check(condition.run_as_non_root))
    for field, key, ranges in (
        ("run_as_user", "runAsUser", condition.run_as_user),
        ("run_as_group", "runAsGroup", condition.run_as_group),
    ):
        if ranges:
            parts.append(_id_range_check(field, key, Ranges(ranges)))
    if condition.run_as_group:
        parts.append(_additional_groups(Ranges(condition.run_as_group)))
    if condition.read_only_root_filesystem is not None:
        parts.append(_read_only_check(condition.read_only_root_filesystem))
    for field, key, words in (
        ("seccomp_profile", "seccompProfile", condition.seccomp_types),
        ("app_armor_profile", "appArmorProfile", condition.app_armor_types),
    ):
        if words:
            parts.append(_profile_check(field, key, Patterns(words)))
    if condition.se_linux is not None:
        parts += _se_linux_checks(condition.se_linux)
    if condition.runtime_classes:
        parts.append(_runtime_class_check(Patterns(condition.runtime_classes)))
    if condition.sysctls or condition.forbidden_sysctls:
        parts.append(_sysctl_check(condition))
    return parts


def _non_root_check(wanted: bool) -> _Part:
    """Returns a check that a container's being non-root equals `wanted`."""

    def part(container: ContainerContext) -> _Fault | None:
        """Returns a fault if the container's being non-root differs from `wanted`, else None."""
        context = container.context
        is_non_root = context.run_as_user != 0 and bool(context.run_as_non_root or context.run_as_user)
        if is_non_root is wanted:
            return None
        what = "the container may run as root" if wanted else "the container cannot run as root"
        return container.at("run_as_non_root", "runAsNonRoot"), what

    return part


def _id_range_check(field: str, key: str, ranges: Ranges) -> _Part:
    """Returns a check that this user or group id of a container is set and within the ranges."""

    def part(container: ContainerContext) -> _Fault | None:
        """Returns a fault if the user or group id is unset or outside the ranges, else None."""
        value = getattr(container.context, field)
        if value is not None and ranges.match(value):
            return None
        what = f"{key} is not set; it must be in" if value is None else f"{value} is not in"
        return container.at(field, key), f"{what} {ranges}"

    return part


def _additional_groups(ranges: Ranges) -> _Part:
    """Returns a check that the supplemental groups and `fsGroup` are within the ranges. Additional groups grant the
    same access as the primary group. Only the node can resolve a group name, so a name matches no range."""

    def part(container: ContainerContext) -> _Fault | None:
        """Returns a fault for the first supplemental group or `fsGroup` outside the ranges, else None."""
        context = container.context
        for group in context.supplemental_groups:
            if not (group.isdecimal() and ranges.match(int(group))):
                return container.at("supplemental_groups", "supplementalGroups"), f"{group} is not in {ranges}"
        if context.fs_group is not None and not ranges.match(context.fs_group):
            return container.at("fs_group", "fsGroup"), f"{context.fs_group} is not in {ranges}"
        return None

    return part


def _read_only_check(wanted: bool) -> _Part:
    """Returns a check that a container's root file system being read-only equals `wanted`."""

    def part(container: ContainerContext) -> _Fault | None:
        """Returns a fault if the root file system's being read-only differs from `wanted`, else None."""
        if bool(container.context.read_only_root_filesystem) is wanted:
            return None
        what = "the root file system is writable" if wanted else "the root file system is read-only"
        return container.at("read_only_root_filesystem", "readOnlyRootFilesystem"), what

    return part


def _profile_check(field: str, key: str, words: Patterns) -> _Part:
    """Returns a check that the type of a container's seccomp or AppArmor profile matches `words`."""

    def part(container: ContainerContext) -> _Fault | None:
        """Returns a fault if the type of the seccomp or AppArmor profile is not allowed, else None."""
        profile: SecurityProfile | None = getattr(container.context, field)
        kind = (profile.type if profile else "") or _DEFAULT_PROFILE
        if _may_be_unsandboxed(container) and not profile and not words.match("Unconfined"):
            return container.at("allow_unsandboxed", "allowUnsandboxed"), f"proot has no {key}, which must be {words}"
        return None if words.match(kind) else (f"{container.at(field, key)}.type", f"{kind} is not one of {words}")

    return part


def _se_linux_checks(condition: SELinuxCondition) -> list[_Part]:
    def of(key: str, words: Patterns) -> _Part:
        """Returns a check that one part of the SELinux label (user, role, type or level) matches `words`."""

        def part(container: ContainerContext) -> _Fault | None:
            """Returns a fault if this part of the SELinux label is unset or not allowed, else None."""
            options = container.context.se_linux_options
            value = getattr(options, key) if options else ""
            path = f"{container.at('se_linux_options', 'seLinuxOptions')}.{key}"
            if not value:
                return path, f"the label's {key} is not set; it must be {words}"
            return None if words.match(value) else (path, f"{value} is not one of {words}")

        return part

    stated = {"user": condition.users, "role": condition.roles, "type": condition.types, "level": condition.levels}
    return [of(key, Patterns(words)) for key, words in stated.items() if words]


def _may_be_unsandboxed(container: ContainerContext) -> bool:
    """Returns whether it is an image container with `allowUnsandboxed` and no runtime class."""
    context = container.context
    return bool(context.allow_unsandboxed) and container.kind == "image" and not context.runtime_class_name


def _runtime_class_check(words: Patterns) -> _Part:
    """Returns a check that every runtime class in which a container may run matches `words`."""

    def part(container: ContainerContext) -> _Fault | None:
        """Returns a fault if the container may run in a runtime class that is not allowed, else None."""
        name = container.context.runtime_class_name or _CLASS_OF[container.kind]
        if _may_be_unsandboxed(container) and not words.match(unsandboxed.RUNTIME):
            return container.at("allow_unsandboxed", "allowUnsandboxed"), f"proot is not one of {words}"
        if words.match(name):
            return None
        return container.at("runtime_class_name", "runtimeClassName"), f"{name} is not one of {words}"

    return part


def _sysctl_check(condition: SecurityContextCondition) -> _Part:
    allowed = Patterns(condition.sysctls)
    forbidden = Patterns(condition.forbidden_sysctls) if condition.forbidden_sysctls else None

    def part(container: ContainerContext) -> _Fault | None:
        """Returns a fault for the first sysctl that is forbidden or not allowed, else None."""
        for sysctl in container.context.sysctls:
            name = sysctl.name.replace("/", ".")  # the kernel accepts both separators
            if not allowed.match(name) or (forbidden is not None and forbidden.match(name)):
                return container.at("sysctls", "sysctls"), f"{name} may not be set"
        return None

    return part
