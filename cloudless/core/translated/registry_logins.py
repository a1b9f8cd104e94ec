"""The registry logins that a user has sent for a Compose project.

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
    """Docker's official images are public, and a login must not restart a database that uses one."""
    names = {qualified_name(each.image) for each in all_containers(spec) if each.image}
    return sorted({name.partition("/")[0] for name in names if not name.startswith("docker.io/library/")})


def with_logins(metadata: Metadata, spec: WorkloadSpec, exists: Callable[[str], bool]) -> WorkloadSpec:
    """The source's own secrets come first, and so take precedence."""
    if not (project := metadata.labels.get(COMPOSE_PROJECT)):
        return spec
    names = (secret_name(project=project, registry=each) for each in registries_of(spec))
    more = [each for each in map(SecretReference, filter(exists, names)) if each not in spec.image_pull_secrets]
    return replace(spec, image_pull_secrets=(*spec.image_pull_secrets, *more)[:PULL_SECRETS_MAX]) if more else spec
