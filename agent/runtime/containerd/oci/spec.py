"""Builds the OCI runtime spec for a container. Pure: all host information is passed as arguments."""

import hashlib
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from cloudless.agent.runtime import variables
from cloudless.agent.runtime.containerd.oci import init, seccomp, security
from cloudless.agent.runtime.containerd.oci.idmap import UserNamespace
from cloudless.agent.runtime.containerd.oci.seccomp import Profile
from cloudless.agent.runtime.containerd.oci.shared_namespaces import SHM_BYTES_DEFAULT, SharedNamespaces
from cloudless.agent.runtime.containerd.oci.users import User
from cloudless.agent.runtime.parent_cgroup import PIDS_WITHOUT_PARENT, Bounds
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.rules import security as security_rules
from cloudless.core.rules.file import is_file_volume
from cloudless.core.rules.security import USERS_OF_A_NAMESPACE, sysctl_namespace
from cloudless.core.rules.volume import mount_target, root_mount, volume_mount_problem
from cloudless.core.spec import Container, ResourceAmounts, Resources, SecurityContext, SELinuxOptions, Ulimit
from cloudless.errors import FailedPrecondition, InvalidArgument

DEFAULT_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# A project-specific name, so that no other program's profile is used by accident.
APP_ARMOR_PROFILE = "cloudless-default"
DEVICE_PROFILES = "cloudless-devices-"  # the prefix of its copies for granted devices; no workload can name one
SELINUX_FILE_TYPE = "cloudless_file_t"
CONTROLLERS = frozenset({"cpu", "memory", "pids"})  # the cgroup controllers that enforce limits
_RLIM_INFINITY = 2**64 - 1
_SHM = "/dev/shm"  # noqa: S108
_CATEGORIES = 1024
_PERIOD_US = 100_000
_LONG_PERIOD_US = 1_000_000
_QUOTA_US_MIN = 1000  # the kernel rejects a lower quota
_SHARES_PER_CPU = 1024
_SHARES_MIN, _SHARES_MAX = 2, 262_144

_MASKED_PATHS = (
    "/proc/acpi",
    "/proc/asound",
    "/proc/interrupts",
    "/proc/kcore",
    "/proc/keys",
    "/proc/latency_stats",
    "/proc/sched_debug",
    "/proc/scsi",
    "/proc/timer_list",
    "/proc/timer_stats",
    "/sys/devices/virtual/powercap",
    "/sys/firmware",
)
_READONLY_PATHS = ("/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger")


@dataclass(frozen=True, slots=True)
class Host:
    """Holds the node's capabilities, detected once."""

    architecture: str
    capabilities: tuple[str, ...]
    seccomp_profiles: Mapping[str, Profile] | None  # RuntimeDefault and Strict; None: the kernel has no seccomp
    kernel: tuple[int, int] = (4, 14)
    app_armor_profiles: frozenset[str] = frozenset()  # the loaded profiles; none if the kernel has no AppArmor
    selinux_label: str = ""  # the label of our policy module; empty if SELinux or the module is missing
    swap_accounting: bool = False
    cgroup_prefix: str = "cloudless"
    controllers: frozenset[str] = CONTROLLERS  # the controllers that the kernel has enabled
    rootless: bool = False  # root is an ordinary user of the device
    has_cgroups: bool = True  # False: rootless, and no cgroup is delegated
    init_program: str = ""  # the path of a static init; empty: none is installed
    pause_program: str = ""  # the same, for an init that runs without a command
    bounds: Bounds = field(default_factory=Bounds)  # the limits of all containers together, at this start


@dataclass(frozen=True, slots=True)
class SandboxResources:
    """Holds the resources that the sandbox provides to its containers."""

    network_namespace: Path | None  # None: the host's network namespace
    hostname: str
    files: Mapping[str, Path] = field(default_factory=dict)  # by path in the container, e.g. /etc/hosts
    environment: Mapping[str, str] = field(default_factory=dict)
    seccomp_profile: Profile | None = None  # the Localhost profile, if the container requests one
    volumes: Mapping[str, Path] = field(default_factory=dict)  # the volumes that the container mounts, by name
    users: UserNamespace | None = None  # None: the host's user namespace
    image_volumes: Mapping[str, Path] = field(default_factory=dict)  # by path in the container, parents first
    shared: SharedNamespaces | None = None  # None: the container has its own IPC, host name and /dev/shm
    mounts: Mapping[str, Path] = field(default_factory=dict)  # by `mount_target`; replaces the volume's root
    pid_namespace: Path | None = None  # None: the container has its own processes
    read_only: frozenset[str] = frozenset()  # the volumes that no mount may write, by name


def build(
    sandbox: Sandbox,
    container: Container,
    *,
    image_config: Mapping[str, Any],
    user: User,
    container_id: str,
    host: Host,
    provided: SandboxResources,
) -> dict[str, Any]:
    """Builds the OCI spec of one container. Raises InvalidArgument if it can never start, FailedPrecondition if another
    node could start it."""
    context = security_rules.merged(sandbox.spec.security_context, container.security_context)
    privileged = bool(context.privileged)
    capabilities = security.effective_capabilities(
        context.capabilities, host=host.capabilities, privileged=privileged, more=sandbox.more_capabilities
    )
    process = _process(container, image_config, user, capabilities, provided)
    process["noNewPrivileges"] = not privileged
    process["oomScoreAdj"] = host.bounds.oom_score_adj(container.resources.limits.memory_bytes)
    if container.tty:
        process["terminal"] = True
    if container.ulimits:
        process["rlimits"] = [_rlimit(limit) for limit in container.ulimits]
    mounts = _mounts(sandbox, container, provided, privileged=privileged, host_ipc=bool(context.host_ipc))
    if container.init and not (context.host_pid or provided.pid_namespace):  # these have an init that reaps orphans
        mounts.append(_init_mount(host))
        process["args"] = [init.PATH_IN_CONTAINER, "--", *process["args"]]
    if profile := _app_armor(context, host):
        process["apparmorProfile"] = profile
    if label := _selinux(context, host, sandbox.replica_id):
        process["selinuxLabel"] = label
    linux: dict[str, Any] = {
        "cgroupsPath": cgroup_path(host.cgroup_prefix, container_id),
        "namespaces": _namespaces(context, provided),
        "resources": resources(
            container.resources,
            swap_accounting=host.swap_accounting,
            privileged=privileged,
            controllers=host.controllers,
            default_pids=host.bounds.pids_of_unlimited,
            cpu_millis_max=host.bounds.cpu_millis,
        ),
        "rootfsPropagation": "rprivate",
    }
    if not host.has_cgroups:  # runc tolerates that only if it is asked for nothing
        del linux["cgroupsPath"], linux["resources"]
        mounts = [mount for mount in mounts if mount["type"] != "cgroup"]
    if host.rootless:
        _check_rootless(user, provided)
    if provided.users is not None:
        _check_ids(user)
        ids = [{"containerID": 0, "hostID": provided.users.first_id, "size": USERS_OF_A_NAMESPACE}]
        linux |= {"uidMappings": ids, "gidMappings": ids}
    if label:
        linux["mountLabel"] = _file_label(label)
    if not privileged:
        linux["maskedPaths"] = list(_MASKED_PATHS)
        linux["readonlyPaths"] = list(_READONLY_PATHS)
        if (calls := _seccomp(context, host, capabilities.granted, provided)) is not None:
            linux["seccomp"] = calls
    # Set as a sysctl, because the spec's `domainname` field needs runc 1.2.
    domain = {"kernel.domainname": sandbox.spec.domainname} if sandbox.spec.domainname else {}
    if settings := _sysctls(context, provided, rootless=host.rootless) | domain:
        linux["sysctl"] = settings
    return {
        "ociVersion": "1.0.2",
        "process": process,
        "root": {"path": "rootfs", "readonly": bool(context.read_only_root_filesystem)},
        "hostname": provided.hostname,
        "mounts": mounts,
        "linux": linux,
        "annotations": {
            "dev.cloudless.replica": sandbox.replica_id,
            "dev.cloudless.container": container.name,
        },
    }


def _rlimit(limit: Ulimit) -> dict[str, Any]:
    soft, hard = (_RLIM_INFINITY if amount < 0 else amount for amount in (limit.soft, limit.hard))
    return {"type": f"RLIMIT_{limit.name.upper()}", "soft": soft, "hard": hard}


def _init_mount(host: Host) -> dict[str, Any]:
    """Returns the read-only bind mount of the init program, or raises if the node has none."""
    if not host.init_program:
        raise FailedPrecondition(
            "this node has no init program for containers", reason="FeatureMissing", remedy="install tini or catatonit"
        )
    options = ["bind", "rprivate", "nosuid", "nodev", "ro"]
    return {"destination": init.PATH_IN_CONTAINER, "type": "bind", "source": host.init_program, "options": options}


def _check_ids(user: User) -> None:
    """Raises an error if a user or group id lies outside a replica's user namespace."""
    if too_high := [number for number in (user.uid, user.gid, *user.groups) if number >= USERS_OF_A_NAMESPACE]:
        raise InvalidArgument(
            f"the image's user or group {too_high[0]} is outside the {USERS_OF_A_NAMESPACE} ids of a replica's user "
            "namespace",
            reason="UnknownUser",
            remedy="set runAsUser and runAsGroup, or leave hostUsers out",
        )


def _check_rootless(user: User, provided: SandboxResources) -> None:
    """Raises an error if the container needs the host's network or ids that a rootless node lacks."""
    if provided.network_namespace is None:
        raise FailedPrecondition("a rootless node cannot give a container the host's network", reason="FeatureMissing")
    if (highest := max(user.uid, user.gid, *user.groups)) > USERS_OF_A_NAMESPACE:
        raise FailedPrecondition(
            f"a rootless node has only the user and group ids up to {USERS_OF_A_NAMESPACE}, not {highest}",
            reason="FeatureMissing",
            remedy="set runAsUser and runAsGroup",
        )


def cgroup_path(prefix: str, container_id: str) -> str:
    return f"/{prefix.strip('/')}/{container_id}"


def resources(
    wanted: Resources,
    *,
    swap_accounting: bool,
    privileged: bool = False,
    controllers: frozenset[str] = CONTROLLERS,
    default_pids: int = PIDS_WITHOUT_PARENT,
    cpu_millis_max: int = 0,
) -> dict[str, Any]:
    """Returns the OCI cgroup settings: requests become CPU shares, limits become quota, memory and pids. A limit whose
    controller is not among `controllers` is left out, because runc would refuse to start the container."""
    cpu: dict[str, int] = {"shares": _shares(wanted.requests, wanted.limits)}
    if limit := Bounds(cpu_millis=cpu_millis_max).cpu_limit(wanted.limits.cpu_millis):
        # 10 milli-CPUs is the lowest limit that a period of 100 ms can express.
        period = _PERIOD_US if limit * _PERIOD_US >= _QUOTA_US_MIN * 1000 else _LONG_PERIOD_US
        cpu |= {"period": period, "quota": max(_QUOTA_US_MIN, limit * period // 1000)}
    limits: dict[str, Any] = {
        "cpu": cpu,
        "pids": {"limit": wanted.limits.pids or default_pids},
        "devices": [{"allow": privileged, "access": "rwm"}],
    }
    if memory := wanted.limits.memory_bytes:
        limits["memory"] = {"limit": memory} | ({"swap": memory} if swap_accounting else {})
    return {name: limit for name, limit in limits.items() if name in controllers or name not in CONTROLLERS}


def exec_process(
    own: Mapping[str, Any], *, command: Sequence[str], env: Mapping[str, str], terminal: bool
) -> dict[str, object]:
    """Returns the process spec of an exec: the container's spec (`own`) with another command. Otherwise an exec would
    not inherit the container's restrictions. Raises InvalidArgument for an empty command."""
    if not command or not command[0]:
        raise InvalidArgument("the command is empty", reason="NoCommand")
    process = dict(own)
    merged = dict(entry.partition("=")[::2] for entry in process.get("env", ())) | dict(env)
    if terminal:
        merged.setdefault("TERM", "xterm")
    process["args"] = list(command)
    process["env"] = [f"{name}={value}" for name, value in merged.items()]
    process["terminal"] = terminal
    return process


def _shares(requests: ResourceAmounts, limits: ResourceAmounts) -> int:
    """Returns the CPU shares for the request, or else for the limit, clamped to the kernel's range."""
    millis = requests.cpu_millis or limits.cpu_millis
    if not millis:
        return _SHARES_MIN
    return min(_SHARES_MAX, max(_SHARES_MIN, millis * _SHARES_PER_CPU // 1000))


def _process(
    container: Container,
    image_config: Mapping[str, object],
    user: User,
    capabilities: security.CapabilitySet,
    provided: SandboxResources,
) -> dict[str, Any]:
    """Builds the OCI process: arguments, environment, working directory, user and capabilities."""
    env = dict(entry.partition("=")[::2] for entry in _strings(image_config, "Env"))
    env.setdefault("PATH", DEFAULT_PATH)
    env.setdefault("HOME", user.home)
    if container.tty:
        env.setdefault("TERM", "xterm")
    env.setdefault("HOSTNAME", provided.hostname)
    env |= provided.environment
    env |= variables.values_of(container, {**variables.NO_PROXY, **provided.environment})
    for name, value in env.items():
        if not name or "=" in name or "\0" in name + value:
            raise InvalidArgument(
                f"the environment variable {name!r} cannot be passed to the container", reason="BadEnvironment"
            )
    cwd = checked_directory(container.working_dir or str(image_config.get("WorkingDir") or "/"))
    granted = list(capabilities.granted)
    # A non-root program keeps only the explicitly added capabilities across execve.
    effective = granted if user.uid == 0 else list(capabilities.added)
    ambient = [] if user.uid == 0 else list(capabilities.added)
    return {
        "args": arguments(container, image_config),
        "env": [f"{name}={value}" for name, value in env.items()],
        "cwd": cwd,
        # Include the primary group, so that a set-group-id program cannot drop it (CVE-2022-36109).
        "user": {"uid": user.uid, "gid": user.gid, "additionalGids": [user.gid, *user.groups]},
        "capabilities": {
            "bounding": [*granted, *capabilities.dormant],
            "effective": effective,
            "permitted": effective,
            "inheritable": ambient,
            "ambient": ambient,
        },
    }


def checked_directory(cwd: str) -> str:
    """Returns a process's working directory. Raises InvalidArgument."""
    if not cwd.startswith("/"):
        raise InvalidArgument(f"the working directory {cwd!r} is not absolute", reason="BadWorkingDirectory")
    if os.path.normpath("/" + cwd.lstrip("/")).startswith("/proc/"):  # a runtime's own open files (CVE-2024-21626)
        raise InvalidArgument(f"the working directory {cwd!r} is in /proc", reason="BadWorkingDirectory")
    return cwd


def arguments(container: Container, image_config: Mapping[str, object]) -> list[str]:
    """Returns the container's argv. `command` replaces the image's entrypoint and arguments; `args` only the
    arguments."""
    if container.command:
        found = [*container.command, *container.args]
    else:
        found = [*_strings(image_config, "Entrypoint"), *(container.args or _strings(image_config, "Cmd"))]
    if not found:
        raise InvalidArgument(
            f"the container {container.name} has no command, and neither has its image",
            reason="NoCommand",
            remedy="set command",
        )
    return found


def _strings(document: Mapping[str, object], key: str) -> list[str]:
    """Returns the strings in the list under `key`; empty if there is no list."""
    value = document.get(key)
    return [entry for entry in value if isinstance(entry, str)] if isinstance(value, list) else []


def _app_armor(context: SecurityContext, host: Host) -> str:
    """Returns the name of the AppArmor profile to apply; empty for none. A profile requested by name must be loaded.
    The default is omitted if the kernel has no AppArmor, because it would fail the start; the node reports the missing
    feature."""
    profile = context.app_armor_profile
    kind = profile.type if profile else ""
    if kind == "Unconfined" or (context.privileged and not kind):
        return "unconfined" if host.app_armor_profiles else ""
    name = profile.path if profile is not None and kind == "Localhost" else APP_ARMOR_PROFILE
    if name in host.app_armor_profiles and not name.startswith(DEVICE_PROFILES):
        return name
    if kind:
        raise FailedPrecondition(f"the AppArmor profile {name!r} is not loaded on this node", reason="FeatureMissing")
    return ""


def _selinux(context: SecurityContext, host: Host, replica_id: str) -> str:
    """Returns the process's SELinux label: our policy module's label, overridden by the stated parts. Without a stated
    level each replica gets its own categories, so that replicas cannot reach each other's files."""
    wanted = context.se_linux_options
    if not host.selinux_label:
        if wanted is not None:
            raise FailedPrecondition("this node has no SELinux policy for containers", reason="FeatureMissing")
        return ""
    if wanted is None and (context.privileged or context.host_pid or context.host_ipc):
        return ""  # as in Docker: the label would deny the access that these grant
    user, role, kind, level = host.selinux_label.split(":", 3)
    wanted = wanted or SELinuxOptions()
    level = wanted.level or f"{level}:{_categories(replica_id)}"
    return ":".join((wanted.user or user, wanted.role or role, wanted.type or kind, level))


def _file_label(process_label: str) -> str:
    """Returns the file label with the same categories as this process label."""
    level = process_label.split(":", 3)[3]
    return f"system_u:object_r:{SELINUX_FILE_TYPE}:{level}"


def _categories(replica_id: str) -> str:
    """Returns two distinct MCS categories of the policy's 1024, derived from the replica id."""
    digest = hashlib.sha256(replica_id.encode()).digest()
    first = int.from_bytes(digest[:2]) % _CATEGORIES
    second = (first + 1 + int.from_bytes(digest[2:4]) % (_CATEGORIES - 1)) % _CATEGORIES
    return f"c{min(first, second)},c{max(first, second)}"


def _seccomp(
    context: SecurityContext, host: Host, capabilities: Sequence[str], provided: SandboxResources
) -> dict[str, Any] | None:
    """Returns the seccomp filter; None for unconfined. The default is RuntimeDefault, if the kernel supports
    seccomp."""
    wanted = context.seccomp_profile
    kind = (wanted.type if wanted else "") or "RuntimeDefault"
    if kind == "Unconfined":
        return None
    if host.seccomp_profiles is None:
        if wanted is not None:
            raise FailedPrecondition("this node's kernel has no seccomp", reason="FeatureMissing")
        return None
    profile = provided.seccomp_profile if kind == "Localhost" else host.seccomp_profiles.get(kind)
    if profile is None:
        raise InvalidArgument(
            f"the seccomp profile {kind!r} is not known",
            reason="UnknownProfile",
            remedy="use RuntimeDefault, Strict, Localhost or Unconfined",
        )
    return seccomp.compiled(profile, architecture=host.architecture, capabilities=capabilities, kernel=host.kernel)


def _sysctls(context: SecurityContext, provided: SandboxResources, *, rootless: bool) -> dict[str, str]:
    """Returns the defaults for an own network plus the context's sysctls, and refuses unsafe ones."""
    settings: dict[str, str] = {}
    if provided.network_namespace is not None:
        # In the replica's own network, ping and low ports need no capability.
        groups = 2**31 if provided.users is None and not rootless else USERS_OF_A_NAMESPACE
        settings = {"net.ipv4.ping_group_range": f"0 {groups - 1}", "net.ipv4.ip_unprivileged_port_start": "0"}
    for sysctl in context.sysctls:
        space = sysctl_namespace(sysctl.name)
        if space is None:
            raise InvalidArgument(f"the sysctl {sysctl.name!r} is not one that a container may set", reason="BadSysctl")
        if (space == "network" and provided.network_namespace is None) or (space == "ipc" and context.host_ipc):
            raise InvalidArgument(f"{sysctl.name} would change the host's own {space}", reason="BadSysctl")
        settings[sysctl.name] = sysctl.value
    return settings


def _namespaces(context: SecurityContext, provided: SandboxResources) -> list[dict[str, str]]:
    """Returns the OCI namespaces that the container creates or joins, omitting those of the host."""
    shared = {"pid"} if context.host_pid else set()
    shared |= {"ipc"} if context.host_ipc else set()
    kinds = [{"type": kind} for kind in ("pid", "ipc", "uts", "mount", "cgroup") if kind not in shared]
    paths = {"pid": provided.pid_namespace} if provided.pid_namespace else {}
    if provided.shared is not None:
        paths |= {"ipc": provided.shared.ipc, "uts": provided.shared.uts}
    kinds = [kind | {"path": str(paths[kind["type"]])} if kind["type"] in paths else kind for kind in kinds]
    if provided.network_namespace is not None:
        kinds.append({"type": "network", "path": str(provided.network_namespace)})
    if provided.users is not None:
        kinds.append({"type": "user", "path": str(provided.users.namespace)})
    return kinds


def _mounts(
    sandbox: Sandbox, container: Container, provided: SandboxResources, *, privileged: bool, host_ipc: bool
) -> list[dict[str, Any]]:
    """Returns all of the container's OCI mounts: system file systems, volumes and injected files."""

    def mount(target: str, kind: str, *options: str, source: str = "") -> dict[str, Any]:
        return {"destination": target, "type": kind, "source": source or kind, "options": list(options)}

    sys_mode = "rw" if privileged else "ro"
    size = f"size={sandbox.spec.shm_size_bytes or SHM_BYTES_DEFAULT}"
    shared_memory = mount(_SHM, "tmpfs", "nosuid", "noexec", "nodev", "mode=1777", size, source="shm")
    if existing := _SHM if host_ipc else provided.shared and provided.shared.shm:
        shared_memory = mount(_SHM, "bind", "bind", "rw", "nosuid", "noexec", "nodev", source=str(existing))
    mounts = [
        mount("/proc", "proc", "nosuid", "noexec", "nodev"),
        mount("/dev", "tmpfs", "nosuid", "strictatime", "mode=755", "size=65536k"),
        mount("/dev/pts", "devpts", "nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"),
        shared_memory,
        mount("/dev/mqueue", "mqueue", "nosuid", "noexec", "nodev"),
    ]
    if provided.network_namespace is not None:
        mounts.append(mount("/sys", "sysfs", "nosuid", "noexec", "nodev", sys_mode))
    else:  # a new sysfs needs its own network namespace, and `ro` would not apply to submounts
        bind = "rbind" if privileged else "bind"
        mounts.append(mount("/sys", "none", bind, "nosuid", "noexec", "nodev", sys_mode, source="/sys"))
    mounts.append(mount("/sys/fs/cgroup", "cgroup", "nosuid", "noexec", "nodev", "relatime", sys_mode))
    mounts += [  # first, because the manifest's mounts may be inside these but never contain them
        mount(target, "bind", "bind", "rprivate", "nosuid", "nodev", "rw", source=str(source))
        for target, source in provided.image_volumes.items()
    ]
    given = {volume.name for volume in sandbox.spec.volumes if is_file_volume(volume)}
    of_host = {volume.name for volume in sandbox.spec.volumes if volume.host_path is not None}
    targets = {mount_target(wanted.mount_path): wanted for wanted in container.volume_mounts}
    persistent = {volume.name for volume in sandbox.spec.volumes if volume.persistent is not None}
    if (root := root_mount(container)) is not None and root.name in persistent:
        del targets["/"]  # see `volumes.root_volume`
    mounts = [entry for entry in mounts if entry["destination"] not in targets]
    for target, wanted in sorted(targets.items()):  # parents before their submounts
        if why := volume_mount_problem(wanted.mount_path, is_host_path=wanted.name in of_host):
            raise InvalidArgument(f"the mount path {wanted.mount_path!r} {why}", reason="BadMountPath")
        source = provided.mounts.get(target) or provided.volumes[wanted.name]
        mode = "ro" if wanted.read_only or wanted.name in given | provided.read_only else "rw"
        devices = "dev" if privileged and wanted.name in of_host else "nodev"
        mounts.append(mount(target, "bind", "bind", "rprivate", "nosuid", devices, mode, source=str(source)))
    mounts += [
        mount(target, "bind", "rbind", "rprivate", "nosuid", "nodev", "noexec", "ro", source=str(source))
        for target, source in provided.files.items()
        if target not in targets
    ]
    return mounts
