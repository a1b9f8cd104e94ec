"""Validates image and module references, pull policies and pull secrets."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from cloudless.core.spec import Container, ImagePullPolicy, SecretReference, WorkloadSpec, all_containers
from cloudless.core.syntax.labels import is_dns_name
from cloudless.core.syntax.registry_credentials import DOCKER_HUB, canonical
from cloudless.core.violations import Violation, at_most

_DOMAIN: Final = (
    r"(?:[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?)(?:\.[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?)*(?::\d{1,5})?"
)
_COMPONENT: Final = r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*"
_IMAGE: Final = re.compile(
    rf"(?:{_DOMAIN}/)?{_COMPONENT}(?:/{_COMPONENT})*(?::[A-Za-z0-9_][A-Za-z0-9_.-]{{0,127}})?(?:@sha256:[0-9a-f]{{64}})?",
    re.ASCII,
)
_IMAGE_LENGTH_MAX: Final = 512
PULL_SECRETS_MAX: Final = 16
_DIGEST: Final = re.compile(r"sha256:[0-9a-f]{64}")
# Names the images that `apply` builds. There is no such registry (RFC 6761): nodes get these images from each other.
BUILT_REGISTRY: Final = "built.cloudless.invalid"


def is_image_reference(text: str) -> bool:
    """Returns whether the text is an OCI reference: `[registry[:port]/]name[/name...][:tag][@sha256:digest]`."""
    return len(text) <= _IMAGE_LENGTH_MAX and _IMAGE.fullmatch(text) is not None


def qualified_name(reference: str) -> str:
    """Returns REGISTRY/REPOSITORY, by Docker's rules: `redis:7` is docker.io/library/redis."""
    name = re.sub(r":[^:/]*$", "", reference.partition("@")[0])
    host, _, path = name.partition("/")
    if not path or not ("." in host or ":" in host or host == "localhost" or host != host.lower()):
        host, path = DOCKER_HUB, name
    host = canonical(host)
    return f"{host}/library/{path}" if host == DOCKER_HUB and "/" not in path else f"{host}/{path}"


def source_violations(container: Container, path: str) -> Iterator[Violation]:
    """Yields the violations of the container's image or module reference, and of its pull policy."""
    if container.image and not is_image_reference(container.image):
        yield Violation(
            f"{path}.image",
            f"{container.image[:80]!r} is not an image reference",
            "write registry/name:tag or registry/name@sha256:digest, the name in lower case",
        )
    if container.module:
        yield from _module_violations(container, path)
    if container.image_pull_policy is not None and not (container.image or container.module):
        yield Violation(
            f"{path}.imagePullPolicy", "a process has no image to pull", "remove it, or give the container an image"
        )


def pull_secret_violations(references: tuple[SecretReference, ...], path: str) -> Iterator[Violation]:
    yield from at_most(PULL_SECRETS_MAX, "secrets", references, path)
    seen: set[str] = set()
    for index, reference in enumerate(references):
        here = f"{path}[{index}].name"
        if not is_dns_name(reference.name):
            what = f"{reference.name[:80]!r} is not a valid secret name" if reference.name else "a name is required"
            yield Violation(here, what, "name a secret of the workload's namespace")
        elif reference.name in seen:
            yield Violation(here, f"{reference.name!r} is listed twice", "remove one of the two")
        seen.add(reference.name)


def pull_policy(container: Container) -> ImagePullPolicy:
    """Returns the container's pull policy. The default is that of Kubernetes: Always for `:latest` or a reference
    without tag and digest, else IfNotPresent."""
    if container.image_pull_policy is not None:
        return container.image_pull_policy
    name, _, digest = (container.image or container.module).partition("@")
    tag = name.rpartition("/")[2].partition(":")[2]
    moves = not digest and tag in ("", "latest")
    return ImagePullPolicy.ALWAYS if moves else ImagePullPolicy.IF_NOT_PRESENT


def is_digest(text: str) -> bool:
    return _DIGEST.fullmatch(text) is not None


def is_pinnable(container: Container) -> bool:
    """Returns whether the container's image is a tag that gets pinned to a digest. With `Never`, a node could not get
    one."""
    return bool(container.image) and "@" not in container.image and pull_policy(container) is not ImagePullPolicy.NEVER


def pinnable_tags(spec: WorkloadSpec) -> list[str]:
    """Returns the spec's image references that get pinned to digests, as written and sorted."""
    return sorted({container.image for container in all_containers(spec) if is_pinnable(container)})


def references_of(spec: WorkloadSpec) -> set[str]:
    """Returns the images and modules of the spec, as written."""
    return {name for container in all_containers(spec) for name in (container.image, container.module) if name}


def _module_violations(container: Container, path: str) -> Iterator[Violation]:
    """Checks a module's reference, and rejects ports and probes: it gets only arguments, an environment and a
    directory."""
    if not is_image_reference(container.module):
        yield Violation(
            f"{path}.module",
            f"{container.module[:80]!r} is not a module reference",
            "write registry/name:tag, or the name given to `cloudlessctl image import FILE.wasm --reference`",
        )
