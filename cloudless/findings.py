"""Defines the findings and remedies that `cloudlessctl doctor` and `cloudless-agent doctor` share."""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final, Protocol

OK, WARNING, PROBLEM = "ok", "warning", "problem"


@dataclass(frozen=True)
class Diagnosis:
    """Describes a check's result. `level` is ok, warning or problem; `remedy` is the next step, if any."""

    level: str
    check: str
    text: str
    remedy: str = ""


class Ability(Protocol):
    """Describes a runtime or a feature of a device, as `describe node` shows it. `detail` says why it is missing."""

    @property
    def name(self) -> str: ...
    @property
    def available(self) -> bool: ...
    @property
    def detail(self) -> str: ...


ROOTLESS_FEATURE: Final = "containerd.rootless"
SUBSYSTEM_PREFIX: Final = "subsystem."  # of the features that name the agent's subsystems which are off
AWAITED_RUNTIME: Final = f"{SUBSYSTEM_PREFIX}runtimes"
ANDROID: Final = "Android allows an app no"  # begins the detail of what no phone can have
NO_ROOT: Final = "the agent has no root"  # in the detail of a missing containerd
# Abilities whose absence deserves a warning, each with its consequence and remedy.
_MISSED: Final[Mapping[str, tuple[str, str]]] = {
    "containerd": (
        "containers cannot run on this node",
        "apt-get install containerd runc, or remove containerd from runtime.names",
    ),
    "wasm": ("Wasm modules cannot run on this node", "install wasmtime, or remove wasm from runtime.names"),
    "seccomp": ("system calls of workloads are not filtered", "use a kernel with CONFIG_SECCOMP_FILTER"),
    "landlock": (
        "processes and modules have weaker isolation; without root, a process can read the files of the agent's user",
        "use Linux 5.13 or newer, with landlock in lsm=; Android has none, so run only work that you trust there",
    ),
    "tun": ("replicas on this node cannot reach those on other nodes", "modprobe tun"),
    "overlay.addresses": (
        "a network of this host overlaps the fabric's",
        'renumber that network, or change the setting in brackets: see "Overlapping networks" in docs/network.md',
    ),
    "containerd.network": ("containers have no network namespace of their own", "run the agent as root"),
    "containerd.apparmor-profile": (
        "containers run without AppArmor confinement",
        "apt-get install apparmor, then restart the agent; it loads the profile and needs CAP_MAC_ADMIN for that",
    ),
    "containerd.selinux-module": (
        "containers run without SELinux confinement",
        "load the module as docs/security.md describes under SELinux, then restart the agent",
    ),
    "containerd.cpu-limit": ("CPU limits of containers are not enforced", "mount the cpu cgroup controller"),
    "containerd.memory-limit": (
        "memory limits of containers are not enforced",
        "boot with cgroup_enable=memory (Raspberry Pi: in /boot/firmware/cmdline.txt)",
    ),
    "containerd.pids-limit": ("process limits of containers are not enforced", "mount the pids cgroup controller"),
    "containerd.host-ports": ("host ports of containers are not forwarded", "apt-get install nftables"),
    "containerd.persistent-volumes": (
        "this node cannot hold persistent volumes",
        "apt-get install e2fsprogs xfsprogs, then modprobe loop",
    ),
    "containerd.services": (
        "services have no virtual IPs on this node",
        "apt-get install nftables; the kernel must support it too",
    ),
}
_SUBSYSTEMS: Final = {
    "runtimes": (
        "the agent waits for a runtime that may have replicas, and until then neither connects nor enforces terms",
        "remove that cause, or remove the runtime from runtime.names if it is no longer used",
    ),
    "limits": (
        "the kernel does not keep replicas within the lent memory, so only eviction does",
        'give workloads memory limits, or let the agent write cgroups: see "Limits without root" in docs/lend.md',
    ),
}
_RETRIED: Final = "remove that cause; the agent tries again within 5 minutes, and its log has more"
# The remedies that differ on a rootless node.
_WITHOUT_ROOT: Final = {
    **dict.fromkeys(
        ("containerd.cpu-limit", "containerd.memory-limit", "containerd.pids-limit"),
        'see "Limits without root" in docs/lend.md',
    ),
    "containerd.persistent-volumes": "keep data on other nodes, or install the agent as root",
}


def missed(abilities: Iterable[Ability]) -> list[Diagnosis]:
    """Returns a finding for each missing ability in `_MISSED`, and for each subsystem that is off. Abilities that few
    users need are not reported."""
    every = {ability.name: ability for ability in abilities}
    found = []
    for name, (meaning, remedy) in _MISSED.items():
        ability = every.get(name)
        if ability is None or ability.available or ability.detail.startswith(ANDROID):
            continue
        if name == "tun" and not ("containerd" in every and every["containerd"].available):
            continue  # only containers have their own network, so only they need the overlay
        if ROOTLESS_FEATURE in every:
            remedy = _WITHOUT_ROOT.get(name, remedy)
        elif NO_ROOT in ability.detail:
            remedy = "run `cloudless-agent doctor` there: it says what containers need without root"
        found.append(Diagnosis(WARNING, name, f"{meaning}: {ability.detail or 'missing'}", remedy))
    for name, ability in every.items():
        if name.startswith(SUBSYSTEM_PREFIX) and not ability.available:
            subsystem = name.removeprefix(SUBSYSTEM_PREFIX)
            meaning, remedy = _SUBSYSTEMS.get(subsystem, (f"the agent's subsystem {subsystem} is off", _RETRIED))
            if ability.detail.startswith(ANDROID):
                remedy = "no phone can change that, so give its workloads memory limits"
            level = PROBLEM if name == AWAITED_RUNTIME else WARNING
            found.append(Diagnosis(level, name, f"{meaning}: {ability.detail}", remedy))
    return found


def in_words(findings: Iterable[Diagnosis]) -> Iterator[str]:
    """Yields the output lines for the findings and their remedies."""
    for finding in findings:
        yield f"{finding.level + ':':<9} {finding.check}: {finding.text}"
        if finding.remedy:
            yield f"{'':<9} {finding.remedy}"


def exit_code(findings: Iterable[Diagnosis]) -> int:
    """Returns 1 if there is a problem, else 0: warnings alone are no failure."""
    return int(any(finding.level == PROBLEM for finding in findings))
