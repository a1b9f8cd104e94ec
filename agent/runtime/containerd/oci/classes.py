"""Detects the runtime classes of this device by looking for their executables.

runc, crun and gVisor's runsc run behind containerd's own shim: Debian does not package gVisor's. The other runtimes
provide a shim. containerd derives its file name from the last two parts of the runtime's name, and searches its own
PATH. The agent assumes that both have the same PATH.
"""

import os
import shutil
from dataclasses import dataclass
from typing import Final

from cloudless.agent.runtime.containerd.oci import cgroups
from cloudless.core.model import Feature
from cloudless.core.rules.security import runtime_class_feature
from cloudless.errors import FailedPrecondition

RUNC_SHIM: Final = "io.containerd.runc.v2"


@dataclass(frozen=True, slots=True)
class RuntimeClass:
    """Describes how containerd starts a container of one class. `shim`: the runtime's name for containerd. `binary`:
    the OCI runtime behind the shim; empty: the shim's own."""

    shim: str
    binary: str = ""
    flags: tuple[str, ...] = ()  # for every call of `binary`
    own_kernel: bool = False  # the container cannot join the host's namespaces, and has no SELinux label


@dataclass(frozen=True, slots=True)
class _Kind:
    shim: str
    program: str  # the class is available only if this program is installed
    binary: str = ""  # the OCI runtime that the shim must use; empty: its default
    flags: tuple[str, ...] = ()
    own_kernel: bool = False
    needs_kvm: bool = False
    needs_one_cgroup_version: bool = False


_KINDS: Final = {
    "runc": _Kind(RUNC_SHIM, "runc"),
    "crun": _Kind(RUNC_SHIM, "crun", binary="crun", needs_one_cgroup_version=True),
    # "host" is the replica's network namespace. gVisor's own network stack would take the address away from that
    # namespace, and so from the replica's other containers and from this container's next attempt.
    "gvisor": _Kind(RUNC_SHIM, "runsc", binary="runsc", flags=("--network=host",), own_kernel=True),
    "kata": _Kind("io.containerd.kata.v2", "containerd-shim-kata-v2", own_kernel=True, needs_kvm=True),
    "firecracker": _Kind("aws.firecracker", "containerd-shim-aws-firecracker", own_kernel=True, needs_kvm=True),
}


def choose(name: str) -> RuntimeClass:
    """Returns the class of this name; empty: runc. Raises FailedPrecondition(reason="FeatureMissing") with the
    reason."""
    kind = _KINDS.get(name or "runc")
    missing = f"containerd has no runtime class {name!r}" if kind is None else _why_unavailable(kind) if name else ""
    if kind is None or missing:
        raise FailedPrecondition(f"this node has no runtime class {name}: {missing}", reason="FeatureMissing")
    binary = shutil.which(kind.binary) or "" if kind.binary else ""
    return RuntimeClass(kind.shim, binary, kind.flags, kind.own_kernel)


def features() -> list[Feature]:
    """Returns a feature for each class, with the reason if it is unavailable."""
    found = []
    for name, kind in _KINDS.items():
        missing = _why_unavailable(kind)
        found.append(Feature(runtime_class_feature(name), not missing, missing or shutil.which(kind.program) or ""))
    return found


def _why_unavailable(kind: _Kind) -> str:
    if shutil.which(kind.program) is None:
        return f"{kind.program} is not installed"
    if kind.needs_kvm and not os.access("/dev/kvm", os.R_OK | os.W_OK):
        return "/dev/kvm is missing or not accessible to the agent"
    if kind.needs_one_cgroup_version and cgroups.hybrid():
        return f"{kind.program} does not support a hybrid cgroup v1 and v2 hierarchy"
    return ""
