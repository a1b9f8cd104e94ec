"""Validates security contexts: profiles, SELinux labels, sysctls, runtime classes and host access."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator
from typing import Any, Final

from cloudless.core.containers.runtime_support import runtime_violations
from cloudless.core.spec import (
    Container,
    SecurityContext,
    SecurityProfile,
    SELinuxOptions,
    Sysctl,
    WorkloadSpec,
    all_containers,
    containers_by_path,
)
from cloudless.core.violations import Violation, at_most, printable

SECCOMP_TYPES: Final = ("RuntimeDefault", "Strict", "Localhost", "Unconfined")
APP_ARMOR_TYPES: Final = ("RuntimeDefault", "Localhost", "Unconfined")
SYSCTLS_MAX: Final = 64

# Runtime classes that need a program or shim next to containerd. See `runtime_class_feature`.
CONTAINER_CLASSES: Final = ("runc", "crun", "gvisor", "kata", "firecracker")

# Each capability breaks the isolation from the host, or has effects outside the container; see capabilities(7).
DANGEROUS_CAPABILITIES: Final = {
    "SYS_ADMIN": "allows mounts, namespaces and most other root operations",
    "SYS_MODULE": "loads code into the kernel",
    "SYS_PTRACE": "reads and writes the memory of other processes",
    "SYS_RAWIO": "accesses I/O ports, raw memory and raw disks",
    "SYS_BOOT": "reboots the device, or starts another kernel",
    "SYS_TIME": "sets the clock, which certificates and leases depend on",
    "SYS_RESOURCE": "overrides limits",
    "SYS_TTY_CONFIG": "hangs up the device's terminals",
    "SYSLOG": "reads the kernel's log and addresses",
    "NET_ADMIN": "changes interfaces, routes and firewall rules, including the fabric's",
    "BPF": "runs programs in the kernel",
    "PERFMON": "observes the kernel and other processes",
    "DAC_READ_SEARCH": "opens the device's files by handle, outside the container's root",
    "CHECKPOINT_RESTORE": "chooses process ids and reads other processes' file mappings",
    "MAC_ADMIN": "changes what AppArmor and SELinux enforce",
    "MAC_OVERRIDE": "bypasses AppArmor and SELinux policy",
    "AUDIT_CONTROL": "disables auditing",
    "AUDIT_READ": "reads the audit log",
}

# With the defaults of every container, these make Podman's `default_capabilities` (containers.conf(5)).
COMPOSE_CAPABILITIES: Final = ("SETFCAP", "SETPCAP", "SYS_CHROOT")

# The feature of a device whose owner lets workloads reach beyond their containers (`reaches_out`).
PRIVILEGED_FEATURE: Final = "privileged"
# The feature of a device whose owner lets the fabric's admins decide about host access.
DEDICATED_FEATURE: Final = "dedicated"
# The feature of a device that can give a replica its own user namespace (`hostUsers: false`).
USER_NAMESPACES_FEATURE: Final = "containerd.user-namespaces"
USERS_OF_A_NAMESPACE: Final = 65_536  # the number of ids, starting at 0, as in Kubernetes

_PROFILE_NAME: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,127}")
_SELINUX_PART: Final = re.compile(r"[A-Za-z0-9_.]{1,128}")
_SELINUX_LEVEL: Final = re.compile(r"s[0-9]{1,2}(-s[0-9]{1,2})?(:[c0-9.,]{1,200})?")
_GRANTED_SYSCTL: Final = re.compile(r"(net|fs\.mqueue)(\.[a-z0-9_-]{1,64}){1,5}")  # the prefixes that Docker accepts
_SYSCTL_VALUE: Final = re.compile(r"[0-9A-Za-z _.,:\t-]{1,1024}")

# The namespaced sysctls that cannot harm the node, each with its namespace. Network sysctls apply to all containers of
# a replica.
SYSCTLS: Final = {
    "kernel.shm_rmid_forced": "ipc",
    "kernel.msgmax": "ipc",
    "kernel.msgmnb": "ipc",
    "kernel.msgmni": "ipc",
    "kernel.sem": "ipc",
    "kernel.shmall": "ipc",
    "kernel.shmmax": "ipc",
    "kernel.shmmni": "ipc",
    "net.core.somaxconn": "network",
    "net.ipv4.conf.all.src_valid_mark": "network",
    "net.ipv4.ip_forward": "network",
    "net.ipv4.ip_local_port_range": "network",
    "net.ipv4.ip_local_reserved_ports": "network",
    "net.ipv4.ip_unprivileged_port_start": "network",
    "net.ipv4.ping_group_range": "network",
    "net.ipv4.tcp_fin_timeout": "network",
    "net.ipv4.tcp_keepalive_intvl": "network",
    "net.ipv4.tcp_keepalive_probes": "network",
    "net.ipv4.tcp_keepalive_time": "network",
    "net.ipv4.tcp_max_syn_backlog": "network",
    "net.ipv4.tcp_rmem": "network",
    "net.ipv4.tcp_syncookies": "network",
    "net.ipv4.tcp_wmem": "network",
    "net.ipv6.conf.all.disable_ipv6": "network",
    "net.ipv6.conf.all.forwarding": "network",
    "net.ipv6.conf.default.disable_ipv6": "network",
    "net.ipv6.conf.default.forwarding": "network",
}


def is_profile_name(name: str) -> bool:
    """Returns whether this is a valid profile name: a plain file name, without a directory."""
    return _PROFILE_NAME.fullmatch(name) is not None


def sysctl_namespace(name: str) -> str | None:
    """Returns the sysctl's namespace, ipc or network; None if a workload may not change the sysctl. One that is not in
    `SYSCTLS` needs a host grant."""
    if name not in SYSCTLS and _GRANTED_SYSCTL.fullmatch(name):
        return "network" if name.startswith("net.") else "ipc"
    return SYSCTLS.get(name)


def granted_sysctls(spec: WorkloadSpec) -> list[str]:
    """Returns the names of the spec's sysctls that need a host grant."""
    contexts = filter(
        None, (spec.security_context, *(container.security_context for container in all_containers(spec)))
    )
    return [sysctl.name for context in contexts for sysctl in context.sysctls if sysctl.name not in SYSCTLS]


def merged(workload: SecurityContext | None, container: SecurityContext | None) -> SecurityContext:
    """Merges the container's context over the workload's context, field by field."""
    base, over = workload or SecurityContext(), container or SecurityContext()
    fields: dict[str, Any] = {}
    for field in dataclasses.fields(SecurityContext):
        value = getattr(over, field.name)
        fields[field.name] = value if value not in (None, "", ()) else getattr(base, field.name)
    return SecurityContext(**(fields | displaced_by(over)))


def displaced_by(context: SecurityContext) -> dict[str, Any]:
    """Returns the workload's fields that a container's context unsets: a user or group name displaces the numeric id,
    and vice versa."""
    found: dict[str, Any] = {}
    for name, number in (("user", "run_as_user"), ("group", "run_as_group")):
        if getattr(context, name):
            found[number] = None
        elif getattr(context, number) is not None:
            found[name] = ""
    return found


def reaches_out(spec: WorkloadSpec) -> str:
    """Returns the first setting that gives a replica access beyond its containers and so needs the node owner's
    consent, as spelled in the manifest; empty if there is none. Capabilities within a user namespace do not count."""
    for container in all_containers(spec):
        if spec.security_context is None and container.security_context is None:
            continue  # the common case, on a hot path of the agent
        context = merged(spec.security_context, container.security_context)
        for key, asked in (
            ("privileged", context.privileged),
            ("hostNetwork", context.host_network),
            ("hostPID", context.host_pid),
            ("hostIPC", context.host_ipc),
        ):
            if asked:
                return key
        if context.host_users is not False and context.capabilities is not None:
            for name in context.capabilities.add:
                if name in DANGEROUS_CAPABILITIES:
                    return f"the capability {name}"
        if context.sysctls and (names := granted_sysctls(spec)):
            return f"the sysctl {names[0]}"
    return ""


def replica_violations(spec: WorkloadSpec) -> Iterator[Violation]:
    """Checks the security settings that a replica's containers share: the network, process and user namespaces."""
    own = spec.security_context or SecurityContext()
    if own.host_users is False:
        yield from _user_namespace_violations(own, "spec.securityContext")
    if spec.share_process_namespace:
        yield from _shared_process_violations(spec)
    for path, container in containers_by_path(spec):
        if own.host_network:
            for number, port in enumerate(container.ports):
                if port.host_port not in (0, port.container_port):  # the host network has no port mapping
                    what = (
                        f"with hostNetwork, container port {port.container_port} is always host port "
                        f"{port.container_port}"
                    )
                    yield Violation(f"{path}.ports[{number}].hostPort", what, "leave it out")
        context = container.security_context
        if context is None:
            continue
        here = f"{path}.securityContext"
        for key, stated, what in (
            ("hostNetwork", context.host_network, "network"),
            ("hostUsers", context.host_users is False, "users"),
        ):
            if stated:
                remedy = f"set it in spec.securityContext.{key}"
                yield Violation(f"{here}.{key}", f"the containers of a replica share their {what}", remedy)
        if own.host_users is False:
            yield from _user_namespace_violations(context, here)
        if own.host_network:
            for number, sysctl in enumerate(context.sysctls):
                if sysctl_namespace(sysctl.name) == "network":
                    what = f"{sysctl.name} would change the host's own network"
                    yield Violation(f"{here}.sysctls[{number}].name", what, "remove it")


def _shared_process_violations(spec: WorkloadSpec) -> Iterator[Violation]:
    """Yields a violation for each setting that cannot be combined with a shared process namespace."""
    contexts = [merged(spec.security_context, container.security_context) for container in all_containers(spec)]
    for what, asked in (
        ("a process or a module", any(container.process or container.module for container in all_containers(spec))),
        ("hostPID", any(context.host_pid for context in contexts)),
        ("hostUsers: false", any(context.host_users is False for context in contexts)),
        ("its runtime class", any(context.runtime_class_name not in ("", "runc", "crun") for context in contexts)),
    ):
        if asked:
            yield Violation("spec.shareProcessNamespace", f"it cannot be combined with {what}", "remove one of the two")


def _user_namespace_violations(context: SecurityContext, path: str) -> Iterator[Violation]:
    """Yields a violation for each setting that conflicts with `hostUsers: false`."""
    for key, asked in (
        ("privileged", context.privileged),
        ("hostNetwork", context.host_network),
        ("hostPID", context.host_pid),
        ("hostIPC", context.host_ipc),
    ):
        if asked:
            yield Violation(f"{path}.{key}", "host access does not work in a user namespace", "remove it, or hostUsers")
    for key, number in (("runAsUser", context.run_as_user), ("runAsGroup", context.run_as_group)):
        if number is not None and number >= USERS_OF_A_NAMESPACE:
            what = f"{number} is outside the {USERS_OF_A_NAMESPACE} ids available with hostUsers: false"
            yield Violation(f"{path}.{key}", what, f"use at most {USERS_OF_A_NAMESPACE - 1}")
    if context.runtime_class_name in ("gvisor", "kata", "firecracker"):
        what = f"the runtime class {context.runtime_class_name} already isolates users"
        yield Violation(f"{path}.runtimeClassName", what, "remove one of the two")


def runtime_class_feature(name: str) -> str:
    """Returns the feature by which a node reports support for a class of `CONTAINER_CLASSES`."""
    return f"containerd.runtime-class-{name}"


def confinement_violations(context: SecurityContext, path: str) -> Iterator[Violation]:
    """Checks a context's seccomp and AppArmor profiles, SELinux options and sysctls."""
    for key, profile, types in (
        ("seccompProfile", context.seccomp_profile, SECCOMP_TYPES),
        ("appArmorProfile", context.app_armor_profile, APP_ARMOR_TYPES),
    ):
        if profile is not None:
            yield from _profile(profile, types, f"{path}.{key}")
    if context.se_linux_options is not None:
        yield from _selinux_violations(context.se_linux_options, f"{path}.seLinuxOptions")
    yield from at_most(SYSCTLS_MAX, "sysctls", context.sysctls, f"{path}.sysctls")
    seen: dict[str, int] = {}
    for index, sysctl in enumerate(context.sysctls):
        here = f"{path}.sysctls[{index}]"
        if sysctl.name in seen:
            first = f"{path}.sysctls[{seen[sysctl.name]}]"
            yield Violation(f"{here}.name", f"{sysctl.name!r:.80} is already set by {first}", "remove one of the two")
        seen.setdefault(sysctl.name, index)
        yield from _sysctl_violations(sysctl, context, here)


def outside_violations(container: Container, context: SecurityContext, path: str) -> Iterator[Violation]:
    """Yields a violation for each setting of the context that a process or module does not support. Processes and
    modules have their own confinement, and use the machine's kernel settings."""
    return runtime_violations(context, path, [container])


def _profile(profile: SecurityProfile, types: tuple[str, ...], path: str) -> Iterator[Violation]:
    """Checks a seccomp or AppArmor profile's type and path."""
    words = f"{', '.join(types[:-1])} or {types[-1]}"
    if not profile.type:
        yield Violation(f"{path}.type", "a profile needs a type", f"use {words}")
    elif profile.type not in types:
        yield Violation(f"{path}.type", f"{profile.type[:80]!r} is not a profile type", f"use {words}")
    if profile.type == "Localhost":
        if not profile.path:
            yield Violation(
                f"{path}.path", "the type Localhost needs a path", "name a profile that is installed on the device"
            )
        elif not is_profile_name(profile.path):
            what = f"{profile.path[:80]!r} is not a valid profile name"
            yield Violation(f"{path}.path", what, "use a file name without directories, such as mine.json")
    elif profile.path:
        yield Violation(f"{path}.path", "a path requires the type Localhost", "remove it, or set the type")


def _selinux_violations(options: SELinuxOptions, path: str) -> Iterator[Violation]:
    for key in ("user", "role", "type"):
        value = getattr(options, key)
        if value and _SELINUX_PART.fullmatch(value) is None:
            yield Violation(f"{path}.{key}", f"{value[:80]!r} is not valid in an SELinux label", "use a-z, 0-9 and _")
    if options.level and _SELINUX_LEVEL.fullmatch(options.level) is None:
        yield Violation(f"{path}.level", f"{options.level[:80]!r} is not a level", "write a level such as s0:c1,c2")


def _sysctl_violations(sysctl: Sysctl, context: SecurityContext, path: str) -> Iterator[Violation]:
    space = sysctl_namespace(sysctl.name)
    if space is None:
        what = f"{sysctl.name[:80]!r} is not an allowed sysctl" if sysctl.name else "a name is required"
        yield Violation(
            f"{path}.name",
            what,
            "a container can set net.*, fs.mqueue.* and the kernel.* of IPC; set others on the node",
        )
    elif (space == "network" and context.host_network) or (space == "ipc" and context.host_ipc):
        yield Violation(f"{path}.name", f"{sysctl.name} would change the host's own {space}", "remove it")
    yield from printable(sysctl.value, f"{path}.value")
    if _SYSCTL_VALUE.fullmatch(sysctl.value) is None:
        yield Violation(f"{path}.value", f"{sysctl.value[:80]!r} is not a valid sysctl value", "write a number")
