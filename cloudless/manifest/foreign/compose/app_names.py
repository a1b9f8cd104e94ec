"""Describes the names and networks of an app's service, for its Service's `inApp`."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass

from cloudless.core.rules.service import ALIAS_LENGTH_MAX, RESERVED_MAX
from cloudless.core.syntax.host_names import is_host_name
from cloudless.manifest.foreign.compose.networks import Attachment, Networks, definitions
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.foreign.compose.values import native
from cloudless.yamlfile.loader import Node


@dataclass(frozen=True, slots=True)
class Names:
    service: str
    in_app: Mapping[str, At]
    on_networks: Mapping[str, At]  # besides each network's own aliases


def reserved(names: Iterable[str]) -> list[str]:
    """Returns the app's names that no other app may answer. The first ones count if there are too many."""
    valid = dict.fromkeys(name.lower() for name in names if is_host_name(name, ALIAS_LENGTH_MAX))
    return sorted(list(valid)[:RESERVED_MAX])


def in_app(
    project: Project, names: Names, attachment: Attachment, networks: Networks, reserved: list[str]
) -> dict[str, object]:
    """Returns the `inApp` value: the service's aliases, the reserved names, and its networks."""
    container = {f"{project.name}-{names.service}-1": attachment.at}  # as Compose names it
    shared = {name: at for name, at in (container | dict(names.on_networks)).items() if is_host_name(name)}
    rows = [
        {
            "name": network.stated or project.scoped(name),
            "aliases": _listed(shared | attachment.aliases_on.get(name, {})),
            "namespaces": [native(namespace, at) for namespace, at in network.namespaces.items()] or None,
            "external": network.is_external or None,
            "named": (bool(network.stated) and not network.is_external) or None,
        }
        for name, network in definitions(attachment, networks).items()
    ]
    listed = sum(len(shared) + len(network.namespaces) for network in definitions(attachment, networks).values())
    project.translation.count(attachment.at, *reserved, values=len(reserved) + listed)
    return {"aliases": _listed(shared | dict(names.in_app)), "reserved": reserved, "networks": rows or None}


def _listed(names: Mapping[str, At]) -> list[Node]:
    """Returns the distinct names in lower case, as YAML nodes."""
    return [native(name, at) for name, at in {name.lower(): at for name, at in names.items()}.items()]
