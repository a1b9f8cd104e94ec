"""Detects the kernel features that scheduling depends on, and the reason for each one that is missing."""

from cloudless.agent.device.system import System
from cloudless.core.model import Feature
from cloudless.core.rules.security import PRIVILEGED_FEATURE
from cloudless.errors import Unavailable

_CAPABILITIES = {"sys-admin": 21, "net-admin": 12, "sys-resource": 24}
_CONTROLLERS = ("cpu", "memory", "pids")


def _probed(system: System) -> list[Feature]:
    """Returns the seccomp, landlock and userns features, as the kernel probe finds them."""
    names = ("seccomp", "landlock", "userns")
    try:
        findings = system.probe()
    except Unavailable as error:
        return [Feature(name, False, error.message) for name in names]
    return [Feature(name, findings[name].available, findings[name].detail) for name in names]


def _modules(system: System) -> list[Feature]:
    """Returns the AppArmor and SELinux features."""
    active = system.read("/sys/kernel/security/lsm").split(",")
    apparmor = system.read("/sys/module/apparmor/parameters/enabled").upper() == "Y"
    if apparmor and "apparmor" in active:
        first = Feature("apparmor", True, "")
    else:
        first = Feature("apparmor", False, "not enabled at boot" if apparmor else "the kernel has no AppArmor")
    enforce = system.read("/sys/fs/selinux/enforce")
    if enforce:
        second = Feature("selinux", True, "enforcing" if enforce == "1" else "permissive")
    else:
        second = Feature("selinux", False, "no SELinux file system is mounted")
    return [first, second]


def _cgroups(system: System) -> list[Feature]:
    """Returns the features `cgroup-v1` and `cgroup-v2`, with their mounted controllers."""
    v1: set[str] = set()
    v2: set[str] | None = None
    for line in system.read("/proc/mounts").splitlines():
        _, target, kind, options, *_ = line.split(" ")
        if kind == "cgroup":
            v1 |= set(options.split(",")) & set(_CONTROLLERS)
        elif kind == "cgroup2":
            v2 = (v2 or set()) | set(system.read(f"{target}/cgroup.controllers").split()) & set(_CONTROLLERS)
    if v2 is None:
        second = Feature("cgroup-v2", False, "not mounted")
    elif v2:
        second = Feature("cgroup-v2", True, " ".join(sorted(v2)))
    else:
        second = Feature("cgroup-v2", False, "mounted without the cpu, memory and pids controllers")
    return [Feature("cgroup-v1", bool(v1), " ".join(sorted(v1)) or "no controller is mounted"), second]


def _capabilities(system: System) -> list[Feature]:
    """Returns a feature for each relevant capability, with whether this process has it in effect."""
    lines = dict(line.split(":", 1) for line in system.read("/proc/self/status").splitlines() if ":" in line)
    effective = int(lines.get("CapEff", "0").strip(), 16)
    return [
        Feature(name, bool(effective >> bit & 1), "" if effective >> bit & 1 else "the agent lacks the capability")
        for name, bit in _CAPABILITIES.items()
    ]


def _devices(system: System) -> list[Feature]:
    """Returns the features `tun` and `kvm`, available if their device files exist."""
    return [
        Feature(name, system.exists(path), "" if system.exists(path) else f"{path} does not exist")
        for name, path in (("tun", "/dev/net/tun"), ("kvm", "/dev/kvm"))
    ]


def consent(*, allow_privileged: bool) -> Feature:
    """Returns the feature that says whether the owner allows privileged workloads on this device."""
    if allow_privileged:
        return Feature(PRIVILEGED_FEATURE, True, "allowed by the device's owner")
    return Feature(PRIVILEGED_FEATURE, False, "not allowed by the device's owner (allow_privileged)")


def device_features(system: System) -> tuple[Feature, ...]:
    """Returns the probed, module, cgroup, capability and device features, present or not."""
    found = _probed(system) + _modules(system) + _cgroups(system) + _capabilities(system) + _devices(system)
    return tuple(found)


def combined(*groups: tuple[Feature, ...]) -> tuple[Feature, ...]:
    """Merges the groups into one feature per name, sorted. One that any group has as unavailable stays so."""
    found: dict[str, Feature] = {}
    for group in groups:
        for feature in group:
            if feature.name not in found or not feature.available:
                found[feature.name] = feature
    return tuple(found[name] for name in sorted(found))
