"""Resolves the `user[:group]` of an image or security context, using the image's own files."""

import stat
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from cloudless.agent.runtime.containerd.volumes.rootfs import RootFilesystem
from cloudless.errors import InvalidArgument

_FILE_BYTES_MAX = 2**20
_ID_MAX = 2**31 - 1


@dataclass(frozen=True, slots=True)
class User:
    uid: int
    gid: int
    groups: tuple[int, ...] = ()  # the supplementary groups
    home: str = "/"


def resolve(
    image_user: str,
    *,
    run_as_user: int | None,
    run_as_group: int | None,
    non_root: bool,
    passwd: str,
    group: str,
    user_name: str = "",
    group_name: str = "",
    additional: Sequence[str] = (),
) -> User:
    """Returns the user to run as. A security context's numbers and names override the image's. Raises InvalidArgument
    for a name that the image does not have, and for root if root is not allowed."""
    name, _, image_group = image_user.partition(":")
    if run_as_user is not None or user_name:
        name, image_group = user_name or str(run_as_user), ""
    group_name = group_name or image_group
    entry = _entry(passwd, name or "0")
    if name and not name.isdecimal() and entry is None:
        if user_name:
            what = f"the user {name!r} is not in the image's /etc/passwd"
            raise InvalidArgument(what, reason="UnknownUser", remedy="use a name from that file, or a number")
        raise InvalidArgument(f"the image's user {name!r} is not in its /etc/passwd", reason="UnknownUser")
    uid = _parse_id(name) if name.isdecimal() else _parse_id(entry[2]) if entry else 0
    gid = _parse_id(entry[3]) if entry else 0
    if group_name:
        gid = _group_id(group, group_name)
    if run_as_group is not None:
        gid = run_as_group
    if non_root and uid == 0:
        raise InvalidArgument(
            "runAsNonRoot is set, but the container would run as root",
            reason="RunAsNonRoot",
            remedy="set securityContext.runAsUser",
        )
    login = entry[0] if entry else ""
    groups = () if group_name or not login else _memberships(group, login)
    groups += tuple(_group_id(group, extra) for extra in additional)
    home = entry[5] if entry and len(entry) > 5 and entry[5].startswith("/") else "/"
    return User(uid, gid, tuple(sorted(set(groups) - {gid})), home)


def read_from_mounts(mounts: Sequence[Any], path: str) -> str:
    """Reads a small text file from a snapshot's root file system, without mounting it. Empty if the file is missing.
    Symbolic links are followed inside the image."""
    try:
        entry = RootFilesystem(mounts).resolve(path)
        if entry is None or not stat.S_ISREG(entry.status.st_mode):
            return ""
        with entry.paths[0].open("rb") as file:
            return file.read(_FILE_BYTES_MAX).decode(errors="replace")
    except OSError:
        return ""


def _entry(text: str, name: str) -> list[str] | None:
    """Returns the fields of the passwd or group line for a name or number; None if there is none."""
    column = 2 if name.isdecimal() else 0
    for line in text.splitlines():
        fields = line.split(":")
        if len(fields) >= 4 and fields[column] == name and fields[2].isdecimal():
            return fields
    return None


def _group_id(group: str, name: str) -> int:
    """Returns the gid for a number, or for a name in `group`, the text of /etc/group; raises if unknown."""
    if name.isdecimal():
        return _parse_id(name)
    if (found := _entry(group, name)) is None:
        what = f"the group {name!r} is not in the image's /etc/group"
        raise InvalidArgument(what, reason="UnknownUser", remedy="use a name from that file, or a number")
    return _parse_id(found[2])


def _memberships(group: str, login: str) -> tuple[int, ...]:
    """Returns the ids of the groups in the /etc/group text that list the login as a member."""
    found = []
    for line in group.splitlines():
        fields = line.split(":")
        if len(fields) >= 4 and fields[2].isdecimal() and login in fields[3].split(","):
            found.append(_parse_id(fields[2]))
    return tuple(found)


def _parse_id(text: str) -> int:
    number = int(text) if text.isdecimal() and len(text) <= 10 else -1
    if not 0 <= number <= _ID_MAX:
        raise InvalidArgument(f"{text!r} is not a user or group number", reason="UnknownUser")
    return number
