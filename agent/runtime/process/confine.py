"""Builds the launch record for `launch.py` from a container's spec and the device's features.

A spec that requests something the device cannot provide is rejected, never silently downgraded. Everything that the
spec does not request is denied, as far as the device can enforce it.
"""

import os
import resource
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from cloudless.agent.runtime import batch_shell, ids, variables
from cloudless.agent.runtime.parent_cgroup import OOM_SCORE_ADJ_MAX, PIDS_WITHOUT_PARENT
from cloudless.agent.runtime.process import consent, landlock, memory, seccomp
from cloudless.agent.runtime.process.cgroups import Cgroups
from cloudless.agent.runtime.process.findings import ProbeResult, confines_reads
from cloudless.agent.runtime.process.processes import tasks_of_user
from cloudless.agent.runtime.process.state import ReplicaDirectory
from cloudless.agent.runtime.process.users import SHARED
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.model import Feature
from cloudless.core.rules import security as security_rules
from cloudless.core.spec import Container, SecurityContext
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.host import linux

_CAPABILITIES = {"NET_BIND_SERVICE": 10}
_FILES_MAX = 65_536
_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_TERMUX_BIN = "/data/data/com.termux/files/usr/bin"
_PROOT_CAVEAT = "; not safe against hostile programs: proot emulates some system calls outside the sandbox"
_PROFILES = ("", "RuntimeDefault")
_PR_GET_NO_NEW_PRIVS = 39


@dataclass(frozen=True, slots=True)
class Confinement:
    """Holds the confinement features available to the agent on this device."""

    root: bool
    arch: str
    probes: Mapping[str, ProbeResult]
    cgroups: Cgroups
    own_users: bool  # one user per replica; otherwise a root agent's replicas share one

    def has(self, probe: str) -> bool:
        return self.probes[probe].available

    @property
    def landlock_abi(self) -> int:
        return int(self.probes["landlock"].detail.removeprefix("ABI ")) if self.has("landlock") else 0

    @property
    def confines_reads(self) -> bool:
        return confines_reads(self.probes)

    @property
    def private_tmp(self) -> bool:
        return self.root and self.has("mount-namespace")

    @property
    def private_terminals(self) -> bool:
        return self.private_tmp and self.has("terminals")

    @property
    def filtered(self) -> bool:
        """Returns whether a seccomp filter can be applied on this machine."""
        return self.has("seccomp") and seccomp.program(self.arch, unix_sockets=True) is not None

    @property
    def brokered(self) -> bool:
        """Returns whether `broker.py` stands in for the namespaces that an agent without root lacks. Under proot it
        would see paths that proot has translated."""
        return not self.root and self.filtered and self.has("broker") and not self.has("proot")

    def why_no_launch(self) -> str:
        """Tries the steps that every launch takes, and returns why the device denies one, or an empty string."""
        try:
            os.listdir("/proc")  # without that list, no replica could be counted or stopped
            self.cgroups.shim_folders()
        except OSError as error:
            return f"cannot use {error.filename}: {error.strerror}"
        if linux.libc.prctl(_PR_GET_NO_NEW_PRIVS, 0, 0, 0, 0) < 0:
            return "the system call prctl is denied, so a process could gain privileges"
        return ""

    def features(self) -> tuple[Feature, ...]:
        def probed(name: str, probe: str, detail: str) -> Feature:
            """Returns a feature that is available if the probe succeeded."""
            found = self.probes[probe]
            return Feature(name, found.available, detail if found.available else f"the kernel reports: {found.detail}")

        def limited(name: str, controller: str, otherwise: str) -> Feature:
            """Returns a feature that is available if the cgroup controller is; `otherwise` describes the fallback."""
            why = self.cgroups.missing.get(controller)
            return Feature(name, why is None, "cgroup" if why is None else f"{why}; {otherwise}")

        caveat = _PROOT_CAVEAT if self.has("proot") else ""
        files = probed("process.files", "landlock", self.probes["landlock"].detail + caveat)
        if files.available and not self.confines_reads:
            directory = os.path.dirname(self.probes["proot"].detail)
            files = Feature(
                "process.files",
                False,
                "replicas can read every file of the agent's user, because proot's loader is hidden: "
                f"start proot with --bind={directory}",
            )
        elif not files.available and not self.root:
            files = Feature("process.files", False, f"{consent.EXPOSED}; Landlock: {files.detail}")
        syscalls = probed("process.syscalls", "seccomp", "deny list; no_new_privs" + caveat)
        if syscalls.available and not self.filtered:
            syscalls = Feature("process.syscalls", False, f"no system call numbers for {self.arch}")
        shared = f"all replicas run as {SHARED}" if self.root else "the agent is not root: replicas run as its user"
        if self.landlock_abi < 6:
            shared += "; replicas can kill that user's processes, including each other's (Linux 6.12 prevents this)"
        if self.root:
            shared += "; this device is a container with too few user ids for one per replica"
        no_memory = memory.problem()
        rlimit = "RLIMIT_DATA per process, and a container measured over its limit is killed"
        return (
            files,
            syscalls,
            Feature("process.user", self.root, "a dedicated user per replica" if self.own_users else shared),
            Feature(
                "process.private-tmp",
                self.private_tmp,
                "a private mount namespace"
                if self.private_tmp
                else self.probes["mount-namespace"].detail or "the agent is not root",
            ),
            Feature(
                "process.terminals",
                self.private_terminals,
                "a private /dev/pts"
                if self.private_terminals
                else self.probes["terminals"].detail or "the agent is not root",
            ),
            limited("process.cpu-limit", "cpu", "nice only"),
            limited("process.memory-limit", "memory", rlimit),
            limited("process.pids-limit", "pids", "RLIMIT_NPROC, which counts all of the user's processes"),
            Feature(
                "process.secrets",
                not no_memory,
                f"{no_memory}; a bucket's key is kept on disk" if no_memory else "from memory",
            ),
            Feature("process.volumes", True, "config maps and ephemeral volumes, below $CLOUDLESS_VOLUMES_DIR"),
            self._ipc(),
            Feature("process.network", False, "processes share the device's network and its ports"),
        )

    def _ipc(self) -> Feature:
        """Returns the `process.ipc` feature, with the reason if it is unavailable."""
        if self.private_tmp or self.brokered:
            return Feature("process.ipc", True, "POSIX semaphores, shared memory and Unix sockets of the replica's own")
        why = "the agent runs under proot" if self.has("proot") else self.probes["broker"].detail
        why = self.probes["mount-namespace"].detail if self.root else why
        return Feature("process.ipc", False, f"programs may be denied /dev/shm and Unix sockets: {why}")


def merged(sandbox: Sandbox, container: Container) -> SecurityContext:
    """Returns the workload's security context, overridden by the container's."""
    return security_rules.merged(sandbox.spec.security_context, container.security_context)


def _feature_missing_error(what: str, remedy: str) -> FailedPrecondition:
    return FailedPrecondition(
        f"the process runtime on this node cannot provide {what}", reason="FeatureMissing", remedy=remedy
    )


def _check(context: SecurityContext, container: Container, confinement: Confinement) -> None:
    """Raises InvalidArgument or FailedPrecondition if the container asks for something that a process cannot have."""
    if not (container.process or container.command):
        raise InvalidArgument(
            f"container {container.name} specifies an image, but this device runs only processes",
            reason="NoImages",
            remedy="specify a process, or run it on a node with containerd",
        )
    if context.privileged:
        raise InvalidArgument("a process cannot be privileged", reason="PrivilegedRefused")
    if 0 in (context.run_as_user, context.run_as_group):
        raise InvalidArgument(
            "a process cannot run as the root user or group",
            reason="RootRefused",
            remedy="set runAsUser and runAsGroup to non-zero ids, or leave them out",
        )
    asked = [number for number in (context.run_as_user, context.run_as_group) if number is not None]
    if confinement.root and (taken := [number for number in asked if number in ids.ALL]):
        raise _feature_missing_error(
            f"user or group {taken[0]}",
            f"ids from {ids.ALL.start} are reserved for individual replicas: choose a lower one",
        )
    if not confinement.root and context.run_as_user not in (None, os.geteuid()):
        raise _feature_missing_error(f"user {context.run_as_user}", "run the agent as root, or leave runAsUser out")
    if not confinement.root and context.run_as_group not in (None, os.getegid()):
        raise _feature_missing_error(f"group {context.run_as_group}", "run the agent as root, or leave runAsGroup out")
    if moved := [port for port in container.ports if port.host_port not in (0, port.container_port)]:
        raise _feature_missing_error(
            f"port {moved[0].container_port} at host port {moved[0].host_port}",
            "processes share the device's ports: make the program listen on the host port, and leave hostPort out",
        )
    for profile in (context.seccomp_profile, context.app_armor_profile):
        if profile is not None and profile.type not in _PROFILES:
            raise _feature_missing_error(f"the security profile {profile.type}", "use RuntimeDefault")
    if context.se_linux_options is not None or context.sysctls:
        what = "sysctls" if context.sysctls else "an SELinux label"
        raise _feature_missing_error(what, "run it on a node with containerd, or leave it out")
    offered = set(_CAPABILITIES) if confinement.root else set()
    if unknown := _added_capabilities(context) - offered:
        raise _feature_missing_error(
            f"the capability {sorted(unknown)[0]}", "run it on a node with containerd, or leave it out"
        )
    if context.read_only_root_filesystem and not confinement.landlock_abi:
        raise _feature_missing_error("a read-only root file system", "use a kernel with Landlock (Linux 5.13)")


def _added_capabilities(context: SecurityContext) -> set[str]:
    return {name.removeprefix("CAP_").upper() for name in (context.capabilities.add if context.capabilities else ())}


def user_of(context: SecurityContext, confinement: Confinement, *, own: int | None) -> tuple[int, int]:
    """Returns the uid and gid that the container runs as. `own`: the replica's user, if it has one."""
    if not confinement.root:
        return os.geteuid(), os.getegid()
    uid = (own or SHARED) if context.run_as_user is None else context.run_as_user
    return uid, uid if context.run_as_group is None else context.run_as_group


def _rlimits(container: Container, confinement: Confinement, uid: int) -> list[str]:
    """Returns `resource:limit` for cores and files, and for memory and pids if no cgroup limits them."""
    limits = container.resources.limits
    found = [f"{resource.RLIMIT_CORE}:0", f"{resource.RLIMIT_NOFILE}:{_FILES_MAX}"]
    if limits.memory_bytes and "memory" in confinement.cgroups.missing:
        # Twice the limit. This stops sudden growth; polling kills and reports slow growth past the limit.
        found.append(f"{resource.RLIMIT_DATA}:{2 * limits.memory_bytes}")
    pids = limits.pids or (PIDS_WITHOUT_PARENT if container.resources.unlimited else 0)
    if pids and "pids" in confinement.cgroups.missing:
        found.append(f"{resource.RLIMIT_NPROC}:{tasks_of_user(uid) + pids}")
    return found


def _environment(container: Container, *, home: str, address: str, proxy: Mapping[str, str]) -> list[str]:
    """Returns `NAME=value` for the default and proxy variables, overridden by the container's own."""
    path = f"{_TERMUX_BIN}:{_PATH}" if Path(_TERMUX_BIN).is_dir() else _PATH
    own = {"PATH": path, "HOME": home, "TMPDIR": home, "CLOUDLESS_ADDRESS": address, **proxy}
    asked = variables.values_of(container, {**variables.NO_PROXY, **proxy})
    return [f"{name}={value}" for name, value in (own | asked).items()]


def loader_rules(confinement: Confinement) -> list[str]:
    """Returns the Landlock rule for proot's loader, if the guest sees the loader at its host path."""
    return [f"{landlock.RUN_FILE}:{confinement.probes['proot'].detail}"] if confinement.has("loader-by-path") else []


def home_of(folder: ReplicaDirectory, confinement: Confinement) -> str:
    """Returns the path at which a replica's programs see its directory."""
    return "/tmp" if confinement.private_tmp else str(folder.work)  # noqa: S108 (the replica's own /tmp)


def limits(
    container: Container, *, folder: ReplicaDirectory, group: str, confinement: Confinement, uid: int
) -> dict[str, str | int | list[str]]:
    """Returns the fields of a launch record for the log and the resources."""
    fields: dict[str, str | int | list[str]] = {
        "log": str(folder.log(container.name)),
        "cgroup": confinement.cgroups.folders(group),
        "oom_file": confinement.cgroups.oom_files(group),
        "rlimit": _rlimits(container, confinement, uid),
        "memory_bytes": container.resources.limits.memory_bytes,
    }
    if container.resources.unlimited and not container.resources.limits.memory_bytes:
        fields["oom_score_adj"] = OOM_SCORE_ADJ_MAX
    if "cpu" in confinement.cgroups.missing:
        fields["nice"] = 10
    return fields


def record(
    sandbox: Sandbox,
    container: Container,
    *,
    folder: ReplicaDirectory,
    group: str,
    confinement: Confinement,
    proxy: Mapping[str, str],
) -> dict[str, str | int | list[str]]:
    """Builds the launch record, the content of `<attempt>.spec`. `proxy`: the variables by which the container reaches
    services. Raises InvalidArgument or FailedPrecondition for a spec that cannot be honoured."""
    context = merged(sandbox, container)
    _check(context, container, confinement)
    uid, gid = user_of(context, confinement, own=folder.user)
    home = home_of(folder, confinement)
    fields: dict[str, str | int | list[str]] = {
        "arg": [*(container.command or container.process), *container.args],
        "env": _environment(container, home=home, address=folder.address, proxy=proxy),
        "home": home,
        **limits(container, folder=folder, group=group, confinement=confinement, uid=uid),
    }
    if container.working_dir:
        fields["working_dir"] = container.working_dir
    if confinement.private_tmp:
        fields["private_tmp"] = str(folder.work)
    in_memory = memory.find(folder.path)
    if in_memory is not None and confinement.private_tmp:
        fields["memory"], fields["memory_at"] = str(in_memory), memory.MOUNTED_AT
    if confinement.private_terminals:
        fields["private_terminals"] = 1
    if abi := confinement.landlock_abi:
        files, *others = landlock.handled(abi)
        if not confinement.confines_reads:
            files &= ~landlock.RUN_FILE
        elif confinement.has("loader-by-exe"):
            fields["landlock_loader"] = landlock.RUN_FILE
        fields["landlock"] = ":".join(map(str, (files, *others)))
        own = (home, "/dev/shm") if confinement.private_tmp else (home,)  # noqa: S108
        terminals = landlock.to_use(*landlock.TERMINALS) if confinement.private_terminals else []
        given = landlock.to_read(abi, [str(in_memory)]) if in_memory and not confinement.private_tmp else []
        given += landlock.to_read(abi, batch_shell.interpreter_paths()) if sandbox.spec.batch else []
        fields["landlock_rule"] = [*landlock.rules(abi, own=own), *terminals, *given, *loader_rules(confinement)]
    if confinement.root:
        fields["uid"], fields["gid"] = uid, gid
        fields["capability"] = [
            str(number) for name, number in _CAPABILITIES.items() if name in _added_capabilities(context)
        ]
    if confinement.has("seccomp") and (code := seccomp.program(confinement.arch, unix_sockets=confinement.root)):
        fields["seccomp"] = code.hex()
    return fields


def broker_fields(
    folder: ReplicaDirectory, confinement: Confinement, *, is_batch: bool = False
) -> dict[str, str | int | list[str]]:
    """Returns the additions to the record of a process whose confinement is `brokered`, and creates its stand-in for
    /dev/shm. A batch has a broker also with root, which reports the paths that its items look up."""
    reports = is_batch and confinement.filtered and confinement.has("broker") and not confinement.has("proot")
    calls = ("connect", "open", "openat", "link", "linkat", "unlink", "unlinkat") if confinement.brokered else ()
    fields = seccomp.broker_fields(confinement.arch, calls, reports=reports) if calls or reports else {}
    if reports:
        fields["lookups"] = str(folder.work / batch_shell.LOOKUPS)
        fields["answers"] = str(folder.work / batch_shell.ANSWERS)
        fields["views"] = f"{home_of(folder, confinement)}/{batch_shell.VIEW}"
        fields["connected"] = batch_shell.CONNECTED
        fields["unreported"] = batch_shell.own_paths(home_of(folder, confinement))
    if confinement.brokered:
        code = seccomp.program(confinement.arch, unix_sockets=False, unix_streams=True)
        assert code is not None
        fields |= {"seccomp": code.hex(), "shm": str(memory.shared(folder.path))}
        fields |= {"tmp": str(folder.work), "sockets": [str(folder.work)]}
    return fields
