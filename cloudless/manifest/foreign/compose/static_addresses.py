"""Converts `ipv4_address`. Each client's workload lists the addresses on its networks, and its node redirects them.

The list is an annotation, because a new field of the spec would replace the replicas of an unchanged service.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.core.service import is_reachable
from cloudless.core.syntax.labels import COMPOSE_ADDRESSES
from cloudless.manifest.foreign.compose.networks import Member
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.foreign.compose.values import as_list, set_entry, written
from cloudless.manifest.foreign.reading import Writer
from cloudless.resources.service.networks import STATIC_ADDRESSES_MAX
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Node, Scalar

_BY_NAME: Final = "use the service's name"


def redirect(project: Project, members: Mapping[str, Member]) -> None:
    """Annotates each workload with the static addresses that it can reach, and reports those that cannot work.
    `members` are by the name of their workload and Service."""
    if not any(member.attachment.addresses for member in members.values()):
        return
    translation = project.translation
    named = {name: _named_in(member.workload) for name, member in members.items()}
    used = set[str]().union(*named.values(), *map(_named_in, project.documents.values()))
    on_host = {address for name, member in members.items() if _is_on_host(member) for address in named[name]}
    owners: dict[tuple[str, str], str] = {}  # by network and address
    for name, member in members.items():
        for (network, address), at in member.attachment.addresses.items():
            if _is_on_host(member):
                _unassigned(project, at, "the service is on the host's network", is_used=address in used)
            elif not is_reachable(address):
                _unassigned(project, at, "only a unicast IPv4 address leads to a service", is_used=address in used)
            elif len(owners) == STATIC_ADDRESSES_MAX:
                translation.report(at, "", f"the project has more than {STATIC_ADDRESSES_MAX} addresses", _BY_NAME)
                return
            elif (first := owners.setdefault((network, address), name)) != name:
                _unassigned(project, at, f"{members[first].service[:60]} has this address", is_used=address in used)
            elif address in on_host:
                what = "a service on the host's network uses this address, and cannot reach it"
                translation.report(at, "", what, "publish the port, and use 127.0.0.1 there")
            elif address in named[name]:
                what = "the service's own settings name this address: it leads to the service, but cannot be bound"
                translation.warn(at, "", what, "listen on 0.0.0.0")
            else:
                what = "the address leads to the service, but it cannot be bound and is not the source of connections"
                translation.warn(at, "", what, "listen on 0.0.0.0, and do not list it as a trusted proxy or client")
    for member in members.values():
        seen = {address: name for (network, address), name in owners.items() if network in member.attachment.networks}
        if seen and not _is_on_host(member):
            text = " ".join(f"{address}={name}" for address, name in sorted(seen.items()))
            translation.count(member.attachment.at, text)
            set_entry(member.workload, "metadata.annotations", COMPOSE_ADDRESSES, text, member.attachment.at)


def _unassigned(project: Project, at: At, cause: str, *, is_used: bool) -> None:
    """Reports a static address that is not assigned: as an error if the project relies on it, else as a warning."""
    if is_used:
        what = f"{cause}, and other settings of the project rely on this one"
        project.translation.report(at, "", what, f"{_BY_NAME} in them, and remove the address")
    else:
        project.translation.warn(at, "", f"ignored: {cause}", _BY_NAME)


def _is_on_host(member: Member) -> bool:
    """Returns whether a service uses the host's network."""
    return written(member.workload, "spec.securityContext.hostNetwork") is not None


def _named_in(target: Writer) -> set[str]:
    """Returns the texts in a document's spec that look like IP addresses."""
    texts = list(_texts(written(target, "spec")))
    return {
        found for text in texts for form in (r"[0-9.]{7,}", r"[0-9a-fA-F:]{3,}") for found in re.findall(form, text)
    }


def _texts(node: Node | None) -> Iterator[str]:
    """Yields the text of every scalar value at or below the node, without the keys."""
    if isinstance(node, Scalar):
        yield node.text
        return
    for child in node.items.values() if isinstance(node, MappingNode) else as_list(node):
        yield from _texts(child)
