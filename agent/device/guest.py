"""Finds what the owner of a Mac or a Windows PC should know about a Linux guest that was set up by hand."""

from typing import Final

from cloudless.agent.device import classify, power
from cloudless.agent.device.system import System
from cloudless.core.model import Feature

_SHARING: Final = ("9p", "virtiofs", "drvfs", "fuse.sshfs", "vboxsf", "prl_fs", "fuse.vmhgfs-fuse")
# WSL mounts its drivers and libraries in every distribution, and Lima mounts Rosetta. They hold none of a user's files.
_SYSTEM_MOUNTS: Final = ("/usr/lib/wsl/", "/mnt/wslg", "/mnt/shared_memory", "/init", "/mnt/lima-rosetta")
_INTEROP: Final = ("/proc/sys/fs/binfmt_misc/WSLInterop", "/proc/sys/fs/binfmt_misc/WSLInterop-late")
_SHOWN_MAX: Final = 3
_REMEDY: Final = "to fix that, join again with the line that `cloudlessctl join` prints for macOS or Windows"


def shortcomings(system: System, *, has_host_reports: bool) -> tuple[Feature, ...]:
    """Returns an unavailable feature for each protection that this guest lacks. Other devices have none."""
    if not classify.is_personal_guest(system):
        return ()
    found = []
    if not has_host_reports and not power.batteries(system):
        cause = "this virtual machine cannot see its host's battery, so it works on battery power too"
        found.append(Feature("guest.host-battery", False, f"{cause}; {_REMEDY}"))
    if shared := _shared_directories(system):
        cause = f"this virtual machine can see its host's files in {', '.join(shared[:_SHOWN_MAX])}"
        found.append(Feature("guest.file-isolation", False, f"{cause}; {_REMEDY}"))
    if not has_host_reports and any(system.read(path).startswith("enabled") for path in _INTEROP):
        cause = "this virtual machine can start Windows programs"
        found.append(Feature("guest.program-isolation", False, f"{cause}; {_REMEDY}"))
    return tuple(found)


def _shared_directories(system: System) -> list[str]:
    """Returns the sorted mount points of the directories that the host shares with the guest."""
    mounts = [fields for fields in map(str.split, system.read("/proc/mounts").splitlines()) if len(fields) > 2]
    targets = {target for _, target, kind, *_ in mounts if kind in _SHARING and not target.startswith(_SYSTEM_MOUNTS)}
    return sorted(target.replace("\\040", " ")[:64] for target in targets)
