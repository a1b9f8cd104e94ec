"""Detects the features that this device's kernel and containerd support."""

import functools
import importlib.util
import os
import re
import shutil
from pathlib import Path

from cloudless.agent.images import builtin_images
from cloudless.agent.network import egress, isolation, load_balancer, policies, ports, shaping
from cloudless.agent.network.kernel import families
from cloudless.agent.rootless import delegation
from cloudless.agent.rootless import host as host_network
from cloudless.agent.runtime.containerd.oci import apparmor, cgroups, classes, idmap, init, profiles, security, selinux
from cloudless.agent.runtime.containerd.oci.spec import APP_ARMOR_PROFILE, CONTROLLERS, DEVICE_PROFILES, Host
from cloudless.agent.runtime.containerd.volumes import storage
from cloudless.agent.volumes import shares
from cloudless.agent.volumes.disk import filesystems
from cloudless.core.model import Feature
from cloudless.core.rules.security import PRIVILEGED_FEATURE, USER_NAMESPACES_FEATURE, is_profile_name
from cloudless.core.storage import volume_locations, volume_tasks
from cloudless.core.storage.volume_damage import MEND_FEATURE, SCRUB_FEATURE
from cloudless.findings import ROOTLESS_FEATURE
from cloudless.resources.access.model import APPS_FEATURE
from cloudless.resources.volume import thin

_NO_INIT = "no static init is installed: install the package tini or catatonit"
_NET_ADMIN, _SYS_ADMIN = "CAP_NET_ADMIN", "CAP_SYS_ADMIN"
# The only stable node usually runs the coordinator too. This estimate adds a gateway, a snapshot's process and a small
# app; a device with 512 MiB stalls.
_LOCAL_SNAPSHOTS_MIB_MIN = 700


def detect(*, architecture: str, cgroup_prefix: str) -> Host:
    """Detects the host properties that OCI specs depend on. Reads a few files."""
    rootless = host_network.is_rootless()
    controllers = delegation.controllers(cgroup_prefix) if rootless else cgroups.controllers()
    return Host(
        architecture=architecture,
        capabilities=own_capabilities(),
        seccomp_profiles=profiles.shipped() if seccomp_available() else None,
        kernel=kernel_version(os.uname().release),
        app_armor_profiles=apparmor.loaded_profiles(),
        selinux_label=selinux.process_label(),
        swap_accounting=cgroups.swap_accounting(),
        cgroup_prefix=cgroup_prefix,
        controllers=(controllers or frozenset()) & CONTROLLERS,
        rootless=rootless,
        has_cgroups=controllers is not None,
        init_program=init.find(),
        pause_program=init.find(init.PAUSING),
    )


def kernel_version(release: str) -> tuple[int, int]:
    """Returns the first two numbers of `uname -r`; (0, 0) if there are none."""
    match = re.match(r"([0-9]+)\.([0-9]+)", release)
    return (int(match[1]), int(match[2])) if match else (0, 0)


def own_capabilities() -> tuple[str, ...]:
    """Returns this process's bounding set of capabilities, which containers cannot exceed."""
    for line in Path("/proc/self/status").read_text().splitlines():
        if line.startswith("CapBnd:"):
            return security.host_capabilities(int(line.split()[1], 16))
    return ()


def memory_bytes() -> int:
    """Returns the device's total physical memory."""
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def seccomp_available() -> bool:
    return os.path.exists("/proc/sys/kernel/seccomp/actions_avail")


def features(
    host: Host,
    *,
    seccomp_dir: Path,
    overlay: bool,
    folder: Path,
    state: Path,
    resolves: bool,
    ipv6: bool,
    app_armor_failure: str = "",
) -> tuple[Feature, ...]:
    """Returns the features of this runtime, with a reason for each unavailable one. `seccomp` and `apparmor` are common
    to all nodes; the rest are specific to containerd.

    `folder`: an agent directory for probes. `state`: containerd's state directory. `resolves`: whether the agent serves
    DNS to its replicas. `ipv6`: whether it gives them IPv6 addresses. `app_armor_failure`: why the agent could not load
    its AppArmor profile.
    """
    version = "2" if cgroups.unified() else "1"
    no_isolation = isolation.why_not()
    no_egress = egress.why_not() or no_isolation
    no_resolver = "" if resolves else "replicas on this node do not use the agent's resolver"
    found = [
        _feature("seccomp", host.seccomp_profiles is not None, "default and strict", "the kernel has no seccomp"),
        *_app_armor(host, app_armor_failure),
        *selinux.features(host.selinux_label),
        _feature("containerd.network", _NET_ADMIN in host.capabilities, "bridge and veth", "no CAP_NET_ADMIN"),
        _feature("containerd.host-ports", bool(shutil.which("nft")), "nftables", "nft is not installed"),
        _feature("containerd.shared-host-ports", ports.can_share(), "nftables numgen", "the kernel has no nft_numgen"),
        _unless("containerd.services", _why_no_services(), "nftables"),
        _feature("containerd.ipv6", ipv6, "beside IPv4", families.why_no_ipv6() or "mesh.mtu is below 1280"),
        _unless("containerd.isolation", no_isolation, "nftables"),
        _unless("containerd.egress", no_egress, "nftables"),
        _unless("containerd.egress-names", no_egress or no_resolver, "nftables"),
        _unless("containerd.network-policy", no_isolation or policies.why_not(), "nftables"),
        Feature("containerd.app-networks", True, "private service names, static addresses"),
        _privileged(host),
    ]
    if host.rootless:
        found.append(Feature(ROOTLESS_FEATURE, True, "RootlessKit and slirp4netns"))
        found.append(Feature(PRIVILEGED_FEATURE, False, "a rootless node has no host access to give"))
    lacks = delegation.WHY_NONE if host.rootless else "no {} controller"
    found += [
        _feature(f"containerd.{name}-limit", name in host.controllers, f"cgroup v{version}", lacks.format(name))
        for name in ("cpu", "memory", "pids")
    ]
    no_limits, no_mounts, is_plain = storage.why_no_limits(), filesystems.why_unavailable(), filesystems.uses_plain()
    no_volumes = "" if is_plain else no_mounts
    kept_in = (
        "directories without size limits" if is_plain else f"{' and '.join(filesystems.available())} on loop devices"
    )
    held = f"measured periodically: {no_limits}" if no_limits else "ext4 on loop devices"
    found += [
        Feature("containerd.volumes", True, "per-replica directories"),
        Feature("containerd.volume-files", True, "from the manifest and from secrets"),
        Feature("containerd.secret-variables", True, "from memory"),
        Feature("containerd.volume-from-image", True, "copied at the first start"),
        _unless(filesystems.FEATURE, no_volumes, kept_in),
        _unless(volume_tasks.SYNC_FEATURE, no_volumes or _why_no_snapshots(), "from node to node"),
        _unless(volume_locations.FEATURE, no_mounts, "directories and other disks"),
        *(
            _unless(name, shares.why_unavailable(kind), "with the kernel's client")
            for kind, name in volume_locations.SHARE_FEATURES.items()
        ),
        Feature(thin.FEATURE, True, kept_in)
        if is_plain
        else _unless(thin.FEATURE, filesystems.why_no_pool(), "in a shared XFS pool"),
        _unless(volume_tasks.FEATURE, no_volumes or _why_no_snapshots(), "into S3 buckets"),
        _unless(volume_tasks.CHECK_FEATURE, no_volumes or _why_no_snapshots(), "of a sample"),
        _unless(volume_tasks.LOCAL_FEATURE, no_volumes or _why_no_local_snapshots(), "on this node alone"),
        _unless(volume_tasks.FILES_FEATURE, no_volumes or _why_no_snapshots(), "listed and copied by path"),
        _unless(SCRUB_FEATURE, no_volumes or _why_no_snapshots(), "against the checksums of their blocks"),
        _unless(MEND_FEATURE, no_volumes or _why_no_snapshots(), "from snapshots, in a failover"),
        *(
            _unless(program.feature, builtin_images.why_unavailable(program), "assembled on this node")
            for program in builtin_images.PROGRAMS
        ),
        Feature(APPS_FEATURE, True, "as a gateway, limits devices to apps"),
        Feature("containerd.shm-size", True, "tmpfs shared by the replica"),
        _feature("containerd.init", bool(host.init_program), host.init_program, _NO_INIT),
        _unless("containerd.shared-processes", _why_no_shared_processes(host), host.pause_program),
        Feature("containerd.volume-limit", True, held),
        _feature("containerd.storage-limit", overlay, held, "the snapshotter is not overlayfs"),
        _unless("containerd.hard-storage-limits", no_limits, held),
        _unless("containerd.egress-limit", _why_no_shaping(), "token bucket"),
    ]
    if host.rootless:
        why_no_users = "a rootless node has too few ids to give each replica its own"
    else:
        why_no_users = idmap.why_not(folder, state=state) if overlay else "the snapshotter is not overlayfs"
    found.append(_unless(USER_NAMESPACES_FEATURE, why_no_users, "id-mapped layers"))
    for name, cause in profiles.local_names(seccomp_dir).items():
        found.append(_unless(f"seccomp.{name}", cause, "provided by the device's owner"))
    found += classes.features()
    return tuple(found)


def _app_armor(host: Host, failure: str) -> list[Feature]:
    """Returns the AppArmor features. `containerd.apparmor-profile` is reported only if the kernel has AppArmor. The
    doctor commands warn when the feature is unavailable, and other kernels need no warning."""
    loaded, cause = APP_ARMOR_PROFILE in host.app_armor_profiles, failure or apparmor.why_not_loaded()
    found = [_feature("apparmor", loaded, APP_ARMOR_PROFILE, cause)]
    if not apparmor.why_unavailable():
        found.append(_feature("containerd.apparmor-profile", loaded, APP_ARMOR_PROFILE, cause))
    names = sorted(
        name for name in filter(is_profile_name, host.app_armor_profiles) if not name.startswith(DEVICE_PROFILES)
    )
    return found + [Feature(f"apparmor.{name}", True, "loaded") for name in names]


def _why_no_shared_processes(host: Host) -> str:
    if not host.has_cgroups:
        return "without a cgroup, a rootless node cannot end one container's processes in a shared namespace"
    return "" if host.pause_program else init.NO_PAUSE


def _privileged(host: Host) -> Feature:
    """Returns the feature of privileged containers, which get the agent's own capabilities. It needs SYS_ADMIN."""
    if host.rootless:
        return Feature("containerd.privileged", False, "a rootless node has no privileges on its device")
    lacking = ", ".join(name for name in security.ALL_CAPABILITIES if name not in host.capabilities)
    detail = f"all of the agent's capabilities, which exclude {lacking}" if lacking else "every capability"
    return _feature("containerd.privileged", _SYS_ADMIN in host.capabilities, detail, "the agent has no CAP_SYS_ADMIN")


@functools.cache
def _why_no_shaping() -> str:
    """Returns why egress cannot be limited; empty if it can. Cached, because the probe creates a temporary link."""
    return shaping.why_not()


@functools.cache
def _why_no_services() -> str:
    return load_balancer.why_not()


def _unless(name: str, why_not: str, detail: str) -> Feature:
    """Returns a feature that is available unless `why_not` gives a reason."""
    return Feature(name, not why_not, why_not or detail)


def _why_no_snapshots() -> str:
    """Returns which Python package volume snapshots lack, or "" if all are installed."""
    absent = [name for name in ("blake3", "pyfastcdc", "xxhash") if importlib.util.find_spec(name) is None]
    return f"the Python package {absent[0]} is not installed" if absent else ""


def _why_no_local_snapshots() -> str:
    """Returns why this device cannot take snapshots, for lack of memory or a package, or ""."""
    memory_mib = memory_bytes() // 2**20
    if memory_mib < _LOCAL_SNAPSHOTS_MIB_MIN:
        return f"it has {memory_mib}Mi of memory, and needs {_LOCAL_SNAPSHOTS_MIB_MIN}Mi to take them beside its apps"
    return _why_no_snapshots()


def _feature(name: str, available: bool, detail: str, why_not: str) -> Feature:
    return Feature(name, available, detail if available else why_not)
