"""Checks what a device needs to run containers without root, and names the command that provides each missing part."""

import os
import pwd
import shlex
import shutil
import subprocess
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

IDS_MIN: Final = 65536  # images use ids up to nobody's
_PACKAGES: Final = {  # Debian's, by program
    "rootlesskit": "rootlesskit",
    "slirp4netns": "slirp4netns",
    "newuidmap": "uidmap",
    "containerd": "containerd",
    "runc": "runc",
    "nft": "nftables",
    "ip": "iproute2",
}
_OTHER_NAMES: Final = {"dnf": {"uidmap": "shadow-utils", "iproute2": "iproute"}, "pacman": {"uidmap": "shadow"}}
_INSTALLERS: Final = {"apt-get": "apt-get install", "dnf": "dnf install", "pacman": "pacman -S"}
_TUN: Final = "/dev/net/tun"
_FIRST_SUBORDINATE: Final = 100_000
_TIMEOUT_S: Final = 20


@dataclass(frozen=True, slots=True)
class Unmet:
    cause: str
    remedy: str


def search_path() -> str:
    """Returns PATH plus the sbin directories, which hold nft and runc and which an ordinary user's PATH lacks."""
    directories = os.environ.get("PATH", os.defpath).split(os.pathsep)
    return os.pathsep.join(dict.fromkeys([*directories, "/usr/local/sbin", "/usr/sbin", "/sbin"]))


def missing() -> list[Unmet]:
    """Returns the prerequisites of rootless containers that this user lacks. Call it outside the namespaces."""
    found = [lack for lack in (_check_programs(), _check_subordinate_ids(), _check_tun_device()) if lack is not None]
    return found or _check_user_namespaces()


def _check_programs() -> Unmet | None:
    absent = [name for name in _PACKAGES if shutil.which(name, path=search_path()) is None]
    if not absent:
        return None
    return Unmet(f"not installed: {', '.join(absent)}", install_command([_PACKAGES[name] for name in absent]))


def install_command(packages: Sequence[str]) -> str:
    """Returns the command that installs these Debian packages, or their equivalents on this device."""
    tool = next((name for name in _INSTALLERS if shutil.which(name)), "apt-get")
    return f"sudo {_INSTALLERS[tool]} {' '.join(_OTHER_NAMES.get(tool, {}).get(name, name) for name in packages)}"


def _check_subordinate_ids() -> Unmet | None:
    try:
        user = pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return Unmet(f"the user {os.geteuid()} has no account", "run the agent as a user of /etc/passwd")
    tables = [_read_id_ranges(Path("/etc", name)) for name in ("subuid", "subgid")]
    owners = (user, str(os.geteuid()))
    if all(sum(count for owner, _, count in table if owner in owners) >= IDS_MIN for table in tables):
        return None
    first = max([_FIRST_SUBORDINATE, *(start + count for table in tables for _, start, count in table)])
    free = f"{first}-{first + IDS_MIN - 1}"
    return Unmet(
        f"{user} has fewer than {IDS_MIN} subordinate ids in /etc/subuid and /etc/subgid",
        f"sudo usermod --add-subuids {free} --add-subgids {free} {shlex.quote(user)}",
    )


def _read_id_ranges(file: Path) -> list[tuple[str, int, int]]:
    """Returns (owner, first id, count) for each valid line of the file; none if it is unreadable."""
    try:
        rows = [line.strip().split(":") for line in file.read_text(errors="replace").splitlines()]
    except OSError:
        return []
    return [(row[0], int(row[1]), int(row[2])) for row in rows if len(row) == 3 and (row[1] + row[2]).isdecimal()]


def _check_tun_device() -> Unmet | None:
    if os.access(_TUN, os.R_OK | os.W_OK):
        return None
    return Unmet(f"this user cannot open {_TUN}", f"sudo modprobe tun && sudo chmod 666 {_TUN}")


def _check_user_namespaces() -> list[Unmet]:
    """Tries to create a user namespace with RootlessKit, the only program that Ubuntu's AppArmor allows to."""
    remedy = "allow user namespaces: sudo sysctl user.max_user_namespaces=28633 kernel.unprivileged_userns_clone=1"
    try:
        done = subprocess.run(
            ["rootlesskit", "true"],
            env={**os.environ, "PATH": search_path()},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        return [Unmet(f"RootlessKit does not run: {error}", remedy)]
    said = done.stderr.strip().rpartition("\n")[2]
    return [Unmet(f"RootlessKit cannot create a user namespace: {said}", remedy)] if done.returncode else []
