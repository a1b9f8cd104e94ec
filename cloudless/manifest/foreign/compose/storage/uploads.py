"""Packs local files into config maps and secrets, from which nodes write them again."""

from __future__ import annotations

import base64
import hashlib
import re
import stat
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.core.syntax.labels import COMPOSE_UPLOAD
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.project import Project, digest, dns_label
from cloudless.manifest.foreign.compose.storage.mounts import Mounter
from cloudless.manifest.foreign.compose.values import octal, put, set_entry, written
from cloudless.manifest.foreign.reading import word

FILES_MAX: Final = 256  # per upload; each is listed in the workload
BYTES_MAX: Final = 700 * 2**10  # in base64 it still fits an entry of etcd
RESTART_ON_CHANGE: Final = "spec.rollout.restartOnSecretChange"

_CONTENT: Final = ".compose.cloudless.dev/"  # between a kind and a name: an annotation that changes with the content
_SECRET_NAME: Final = re.compile(
    r"^\.env|^id_(rsa|dsa|ecdsa|ed25519)$|\.(env|key|p12|pfx|jks|keystore|keytab|netrc|pgpass)$"
    r"|passw|secret|credential|token|^acme\.json$",
    re.IGNORECASE,
)


@dataclass(frozen=True, slots=True)
class File:
    path: str  # relative
    data: bytes = field(repr=False)
    mode: int
    is_secret: bool


def local_file(path: str, data: bytes, mode: int) -> File:
    """Returns a File, which is secret if others may not read it, or if its path or content suggests so."""
    is_secret = not mode & stat.S_IROTH or _SECRET_NAME.search(path.rpartition("/")[2]) or b"PRIVATE KEY" in data
    return File(path, data, mode & 0o777, bool(is_secret) or ".git" in path.split("/"))


def fits(files: list[File]) -> bool:
    """Returns whether the files are within an upload's limits of count and size."""
    total_bytes = sum(len(file.data) for file in files)
    return len(files) <= FILES_MAX and total_bytes <= BYTES_MAX


def runs_as_other_user(mounter: Mounter) -> bool:
    """Returns whether the service is set to run as a user other than root."""
    context = written(mounter.target, "spec.securityContext")
    return context is not None and (word(context, "runAsUser") or word(context, "user")) not in ("", "0", "root")


def user_ids(mounter: Mounter) -> tuple[int, int] | None:
    """Returns the user and group ids of `user:` if that is a number other than root's, or else None."""
    context = written(mounter.target, "spec.securityContext")
    uid, gid = (word(context, key) if context is not None else "" for key in ("runAsUser", "runAsGroup"))
    return (int(uid), int(gid) if gid.isdecimal() else 0) if uid.isdecimal() and int(uid) else None


def packed(
    mounter: Mounter, project: Project, name: str, files: list[File], at: At, *, versioned: bool = False
) -> tuple[dict[str, object], str]:
    """Declares the resources `name`. Returns a native volume of these files, and the resources' names for a message.

    With `versioned`, the config map is immutable and named after its content. Nodes write the files of an immutable
    config map without the links that allow updates in place, which programs that scan a directory would see.
    """
    sources: dict[str, Any] = {}
    names = []
    for kind, key, is_secret in (("ConfigMap", "configMaps", False), ("Secret", "secrets", True)):
        if not (part := [file for file in files if file.is_secret is is_secret]):
            continue
        version = "" if is_secret else _fingerprint(part)  # a secret's hash would let viewers test guesses
        is_immutable = versioned and not is_secret
        own = f"{name}-{version}" if is_immutable else name
        if (kind, own) not in project.documents:
            _declare(project, kind, own, part, at)
        if is_immutable:
            put(project.documents[kind, own], "spec.immutable", is_immutable, at)
            set_entry(project.documents[kind, own], "metadata.labels", COMPOSE_UPLOAD, name, at)
        elif is_secret:
            put(mounter.target, RESTART_ON_CHANGE, is_secret, at)
        else:
            set_entry(mounter.target, "spec.replicaAnnotations", f"{kind.lower()}{_CONTENT}{name}", version, at)
        project.translation.count(at, *(file.path for file in part), values=4 * len(part))
        items = [{"key": _key(file.path), "path": file.path, "mode": octal(file.mode)} for file in part]
        sources[key] = [{"name": own, "items": items}]
        names.append(f"{kind.lower()}/{own}")
    return {"projected": sources}, " and ".join(names)


def _declare(project: Project, kind: str, name: str, files: list[File], at: At) -> None:
    """Declares a ConfigMap or Secret that holds the files."""
    target = project.declare(kind, name, at)
    for file in files:
        text = None if file.is_secret else _text(file.data)
        section = "data" if file.is_secret else "spec.binaryData" if text is None else "spec.data"
        text = base64.b64encode(file.data).decode() if text is None else text
        project.translation.count(at, text)
        set_entry(target, section, _key(file.path), text, at)


def _text(data: bytes) -> str | None:
    """Decodes the data as UTF-8, or returns None if it is binary."""
    try:
        return None if b"\0" in data else data.decode()
    except UnicodeDecodeError:
        return None


def _key(path: str) -> str:
    """Returns a file's path as a valid config map key, or a unique name derived from it."""
    return path if re.fullmatch(r"\.?[-\w][-.\w]{0,99}", path, re.ASCII) else dns_label(path, unique_by=path)


def _fingerprint(files: list[File]) -> str:
    return digest(" ".join(f"{digest(file.path, 16)} {hashlib.sha256(file.data).hexdigest()}" for file in files), 10)
