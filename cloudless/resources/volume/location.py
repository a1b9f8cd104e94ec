"""Validates a volume's directory, share or disk, and the options with which a node mounts a share."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterator
from typing import Any, Final

from cloudless.core.rules.host_access import normalized, path_problem
from cloudless.core.storage.volume_locations import NFS, SMB, VolumeShare
from cloudless.core.syntax.labels import is_dns_name
from cloudless.core.violations import Violation, at_most

OPTIONS_MAX: Final = 32
PASSWORD_OPTIONS: Final = ("password", "pass", "password2", "pass2")
_HOST: Final = re.compile(r"[A-Za-z0-9_]([A-Za-z0-9_.-]{0,251}[A-Za-z0-9.])?")
_NUMBER, _NAME = r"[0-9]{1,10}", r"[\w.@ $-]{1,128}"


def _allowed(flags: str, numbers: str, **values: str) -> dict[str, str]:
    """Builds the table of allowed mount options: each name with the pattern of its value, or "" for a flag."""
    common = "noatime nodiratime relatime noexec nosuid nodev sync async hard soft"
    return dict.fromkeys(f"{common} {flags}".split(), "") | dict.fromkeys(numbers.split(), _NUMBER) | values


# By name, the pattern of the value. Root mounts a share, so no option may name a file, another address or credentials
# of the node, or make set-user-ID files and devices work.
_OPTIONS: Final = {
    NFS: _allowed(
        "softerr softreval intr nointr lock nolock ac noac cto nocto acl noacl rdirplus nordirplus resvport noresvport "
        "tcp udp sharecache nosharecache fsc nofsc",
        "port mountport rsize wsize timeo retrans actimeo acregmin acregmax acdirmin acdirmax nconnect minorversion",
        vers=r"3|4(\.[012])?",
        nfsvers=r"3|4(\.[012])?",
        proto="(tcp|udp)6?",
        mountproto="(tcp|udp)6?",
        mountvers="3",
        sec="sys|none",
        lookupcache="all|none|pos|positive",
        local_lock="all|flock|posix|none",
    ),
    SMB: _allowed(
        "guest seal sign brl nobrl perm noperm dynperm forceuid noforceuid forcegid noforcegid serverino noserverino "
        "unix nounix posix noposix mfsymlinks mapchars nomapchars mapposix nomapposix nocase nosharesock nostrictsync "
        "nolease nohandlecache nodfs noacl cifsacl user_xattr nouser_xattr rwpidforward resilienthandles "
        "persistenthandles intr nointr fsc",
        "port uid gid rsize wsize bsize actimeo acregmax acdirmax closetimeo echo_interval",
        vers=r"1\.0|2\.[01]|3|3\.0|3\.0\.?2|3\.1\.?1|default",
        file_mode="[0-7]{3,5}",
        dir_mode="[0-7]{3,5}",
        iocharset="[a-z0-9-]{1,20}",
        cache="strict|loose|none",
        sec="none|ntlmv2i?|ntlmsspi?",
        username=_NAME,
        domain=_NAME,
    ),
}


def option_problem(kind: str, option: str) -> str:
    """Returns why a share of this type cannot have the option, or "" if it can. It never quotes a value."""
    name, equals, value = option.partition("=")
    if name in PASSWORD_OPTIONS:
        return "a password must be in a Secret"
    if (pattern := _OPTIONS[kind].get(name)) is None:
        return f"the mount option {name[:40]!r} is not allowed"
    if bool(equals) != bool(pattern) or not re.fullmatch(pattern, value):
        return f"the mount option {name} {'has a value that is not allowed' if pattern else 'takes no value'}"
    return ""


def location_violations(spec: Any) -> Iterator[Violation]:
    """Validates the directory, share or disk of a VolumeSpec."""
    stated = [key for key in ("directory", "share", "disk") if getattr(spec, key)]
    if len(stated) > 1:
        yield Violation(f"spec.{stated[1]}", f"a volume cannot have both {' and '.join(stated[:2])}", "remove one")
    if spec.directory is not None:
        yield from _validate_node_path(spec.directory.path, "spec.directory.path")
    if spec.disk:
        yield from _validate_node_path(spec.disk, "spec.disk")
    if spec.share is not None:
        yield from _validate_share(spec.share, "spec.share")
    if spec.directory or spec.share:
        own = {"size": spec.size_bytes, "source": spec.source, "standby": spec.standby, "failover": spec.failover}
        for key in (key for key, value in own.items() if value):
            what = f"the files of a {stated[0]} stay where they are, so {key} does not apply"
            yield Violation(f"spec.{key}", what, "remove it; for a copy of the files, add snapshots")


def _validate_node_path(text: str, path: str) -> Iterator[Violation]:
    """Yields a violation unless the text is a normalized host path other than the root."""
    if problem := path_problem(text) or ("contains : or *" if {":", "*"} & set(text) else ""):
        yield Violation(path, f"{text[:80]!r} {problem}", "write a path of the node, such as /mnt/hdd/media")
    elif text == "/":
        yield Violation(path, "the root directory cannot be used", "write a path such as /mnt/hdd/media")
    elif text != normalized(text):
        yield Violation(path, f"{text[:80]!r} is not in normal form", f"write {normalized(text)}")


def _validate_share(share: VolumeShare, path: str) -> Iterator[Violation]:
    if share.type not in _OPTIONS:
        yield Violation(f"{path}.type", f"{share.type[:40]!r} is not a type of share", f"use {NFS} or {SMB}")
        return
    if not _HOST.fullmatch(share.server) and not _is_ipv6(share.server):  # not quoted: it may hold a password
        yield Violation(f"{path}.server", "a host name or an IP address is required", "write it like nas.lan")
    problem = path_problem(share.path) or ("contains a comma or a backslash" if {",", "\\"} & set(share.path) else "")
    if problem or (share.type == SMB and not share.path.strip("/")):
        remedy = "write the export, such as /srv/media" if share.type == NFS else "write /SHARE or /SHARE/DIRECTORY"
        yield Violation(f"{path}.path", f"{share.path[:80]!r} {problem or 'names no share'}", remedy)
    yield from at_most(OPTIONS_MAX, "options", share.options, f"{path}.options")
    for index, option in enumerate(share.options[:OPTIONS_MAX]):
        if problem := option_problem(share.type, option):
            remedy = "name a Secret in secret" if "Secret" in problem else "remove it; for ro, set readOnly"
            yield Violation(f"{path}.options[{index}]", problem, remedy)
    if share.secret and share.type != SMB:
        yield Violation(f"{path}.secret", "only an SMB share has credentials", "remove it")
    elif share.secret and not is_dns_name(share.secret):
        yield Violation(f"{path}.secret", "the name is not valid", "name a Secret with username and password")


def _is_ipv6(text: str) -> bool:
    """Returns whether the text is an IPv6 address without a zone."""
    try:
        return ipaddress.IPv6Address(text).scope_id is None
    except ValueError:
        return False
