"""Finds the registry logins that a user has sent for a Compose project.

They are secrets outside the project's source, so every later deployment finds them, whoever makes it, and no rollback
brings back a revoked password.
"""

from __future__ import annotations

from collections.abc import Callable

from cloudless.core.replacing import replace
from cloudless.core.rules.image import PULL_SECRETS_MAX, qualified_name
from cloudless.core.spec import Metadata, SecretReference, WorkloadSpec, all_containers
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.core.translated.compose_names import dns_label


def secret_name(*, project: str, registry: str) -> str:
    return dns_label(f"{project}-login-{registry}", unique_by=f"{project} {registry}")


def registries_of(spec: WorkloadSpec) -> list[str]:
    """Returns the registries of the spec's images, ignoring Docker's official images: they are public, and a login must
    not restart a database that uses one."""
    names = {qualified_name(container.image) for container in all_containers(spec) if container.image}
    return sorted({name.partition("/")[0] for name in names if not name.startswith("docker.io/library/")})


def with_logins(metadata: Metadata, spec: WorkloadSpec, exists: Callable[[str], bool]) -> WorkloadSpec:
    """Returns the spec with the project's logins appended to its pull secrets; the source's own take precedence."""
    if not (project := metadata.labels.get(COMPOSE_PROJECT)):
        return spec
    names = (secret_name(project=project, registry=registry) for registry in registries_of(spec))
    more = [login for login in map(SecretReference, filter(exists, names)) if login not in spec.image_pull_secrets]
    return replace(spec, image_pull_secrets=(*spec.image_pull_secrets, *more)[:PULL_SECRETS_MAX]) if more else spec
