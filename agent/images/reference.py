"""Parses image references. Pure."""

import re
from dataclasses import dataclass
from typing import Final

from cloudless.core.spec import WorkloadSpec
from cloudless.core.syntax.registry_credentials import DOCKER_HUB
from cloudless.errors import InvalidArgument

DOCKER_HUB_NAMES: Final = ("", "docker.io", "index.docker.io", "registry-1.docker.io")
_DOCKER_HUB_HOST: Final = "registry-1.docker.io"
_LENGTH_MAX: Final = 512

# The distribution specification's grammar of names; a host may have upper case and a port.
_HOST = re.compile(r"(?:[A-Za-z0-9](?:[A-Za-z0-9.-]*[A-Za-z0-9])?|\[[0-9a-fA-F:.]+\])(?::[0-9]{1,5})?")
_PATH = re.compile(r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*(?:/[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*)*")
_TAG = re.compile(r"[A-Za-z0-9_][A-Za-z0-9._-]{0,127}")
_DIGEST = re.compile(r"sha256:[0-9a-f]{64}")


@dataclass(frozen=True, slots=True)
class PullSecrets:
    """Names the secrets of a workload for its images. Workloads that name the same secrets have the same rights."""

    namespace: str
    names: tuple[str, ...]

    @classmethod
    def of(cls, namespace: str, spec: WorkloadSpec) -> PullSecrets | None:
        """Returns the pull secrets of a workload, or None if it names none."""
        names = tuple(reference.name for reference in spec.image_pull_secrets)
        return cls(namespace, names) if names else None


@dataclass(frozen=True, slots=True)
class Reference:
    """Names an image. `registry` is as users write it (`docker.io`, `ghcr.io`, `registry.lan:5000`). With a digest, the
    tag is only informational. `secrets`: the caller's pull secrets; None: the node pulls for itself."""

    registry: str
    repository: str
    tag: str = ""
    digest: str = ""
    secrets: PullSecrets | None = None
    moves_tag: bool = False  # the digest is what the tag was resolved to, so the image is stored under the tag
    imported: tuple[str, ...] = ()  # it comes only from other nodes, and must have one of these image configs

    @property
    def host(self) -> str:
        """Returns the host of the registry's API."""
        return _DOCKER_HUB_HOST if self.registry == DOCKER_HUB else self.registry

    @property
    def wanted(self) -> str:
        """Returns the digest, or else the tag."""
        return self.digest or self.tag

    @property
    def stored_name(self) -> str:
        return str(self).partition("@")[0] if self.moves_tag else str(self)

    def __str__(self) -> str:
        """Returns the full name."""
        tag = f":{self.tag}" if self.tag else ""
        return f"{self.registry}/{self.repository}{tag}" + (f"@{self.digest}" if self.digest else "")


def names_registry(text: str) -> bool:
    """Returns whether the name begins with a registry."""
    head, slash, _ = text.partition("@")[0].partition("/")
    return bool(slash) and ("." in head or ":" in head or head == "localhost" or head != head.lower())


def parse(text: str) -> Reference:
    """Parses an image name, with Docker's defaults. `nginx` is `docker.io/library/nginx:latest`, as users of Docker
    expect. The first part names a registry if it has a dot or a port, or is `localhost`. Raises
    InvalidArgument(reason="BadReference")."""
    if len(text) > _LENGTH_MAX:
        raise _bad(text, f"it is longer than {_LENGTH_MAX} characters")
    name, at, digest = text.partition("@")
    if at and not _DIGEST.fullmatch(digest):
        raise _bad(text, "the digest after @ must be sha256: and 64 hexadecimal digits")
    head, _, rest = name.partition("/")
    registry, path = (head, rest) if names_registry(name) else ("", name)
    path, colon, tag = path.partition(":")
    if colon and not _TAG.fullmatch(tag):
        raise _bad(text, "the text after the last colon is not a valid tag")
    if registry in DOCKER_HUB_NAMES:
        registry, path = DOCKER_HUB, path if "/" in path else f"library/{path}"
    if not _HOST.fullmatch(registry):
        raise _bad(text, "its first component is not a valid registry")
    if not _PATH.fullmatch(path):
        raise _bad(text, "a repository consists of lower-case letters, digits and . _ - between slashes")
    return Reference(registry, path, tag or ("" if digest else "latest"), digest)


def _bad(text: str, why: str) -> InvalidArgument:
    return InvalidArgument(
        f"{text[:_LENGTH_MAX]!r} is not a valid image reference: {why}",
        reason="BadReference",
        remedy="write it as registry/repository:tag, for example docker.io/library/nginx:1.27",
    )


def reference_candidates(reference: str) -> tuple[str, ...]:
    """Returns the names under which an image may be stored: as written, in full (`docker.io/library/x:latest`), and
    short. For `latest` it also returns them without the tag, as imported archives may be named."""
    name, at, digest = reference.partition("@")
    head, slash, rest = name.partition("/")
    registry = head if slash and ("." in head or ":" in head or head == "localhost") else ""
    path = rest if registry else name
    if registry in DOCKER_HUB_NAMES:
        path = path if "/" in path else f"library/{path}"
        registry = "docker.io"
    if not at and ":" not in path.rpartition("/")[2]:
        path += ":latest"
    full = f"{registry}/{path}{at}{digest}"
    short = full.removeprefix("docker.io/").removeprefix("library/")
    names = (reference, full, short)
    return tuple(dict.fromkeys((*names, *(name.removesuffix(":latest") for name in names))))
