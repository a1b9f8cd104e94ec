"""Converts `x-cloudless.registries` into pull secrets, for only the services with an image of each registry."""

from __future__ import annotations

from collections.abc import Sequence

from cloudless.core.rules.image import is_image_reference, qualified_name
from cloudless.core.secret import REGISTRY
from cloudless.core.syntax.registry_credentials import PASSWORD, SERVER, USERNAME, canonical
from cloudless.manifest.foreign.compose import fields
from cloudless.manifest.foreign.compose.project import Project, dns_label
from cloudless.manifest.foreign.compose.values import append, put, set_entry
from cloudless.manifest.foreign.kubernetes_values import items_below
from cloudless.manifest.foreign.reading import Reader, Writer, word
from cloudless.yamlfile.loader import Mapping, Node


def add_pull_secrets(project: Project, section: Node | None, workloads: Sequence[Writer]) -> None:
    """Creates a pull secret for each listed registry, for the workloads with an image from it."""
    registries = Reader(project.translation, section, "x-cloudless.registries")
    for key in registries.names():
        assert registries.node is not None
        if not is_image_reference(f"{canonical(key)}/image"):
            registries.refuse(key, "this is not a registry", "write its host, such as ghcr.io or docker.io")
        elif not isinstance(registries.node.items[key], Mapping):  # a general message would quote the password
            registries.refuse(key, "it has no fields", "give it username and password, or secret")
        else:
            _add(project, canonical(key), registries.inner(key, fields.REGISTRY), workloads)


def _add(project: Project, scope: str, login: Reader, workloads: Sequence[Writer]) -> None:
    """Gives the workloads with an image of one registry a pull secret, and declares that unless it is named."""
    name, values = login.word("secret"), {USERNAME: login.word("username"), PASSWORD: login.word("password")}
    login.close()
    if not (users := [workload for workload in workloads if _pulls_from(workload, scope)]):
        project.translation.warn(
            login.at, login.path, "no enabled service has an image of this registry", "check its spelling, or remove it"
        )
    elif any(values.values()) if name else not all(values.values()):
        remedy = "set both, also their variables, or name only a secret"
        project.translation.report(login.at, login.path, "it needs either username and password, or secret", remedy)
        return
    elif not name:
        name = dns_label(project.scoped(f"registry-{scope}"), unique_by=f"{project.name} {scope}")
        secret = project.declare("Secret", name, login.at)
        put(secret, "type", REGISTRY, login.at)
        for key, text in {SERVER: scope, **values}.items():
            set_entry(secret, "stringData", key, text, login.at)
    for workload in users:
        if all(word(other, "name") != name for other in items_below(workload.node, "spec", "imagePullSecrets")):
            append(workload, "spec.imagePullSecrets", {"name": name}, login.at)


def _pulls_from(workload: Writer, scope: str) -> bool:
    """Returns whether any container or init container has an image in this registry or repository."""
    containers = (
        container for key in ("containers", "initContainers") for container in items_below(workload.node, "spec", key)
    )
    return any(f"{qualified_name(word(container, 'image'))}/".startswith(f"{scope}/") for container in containers)
