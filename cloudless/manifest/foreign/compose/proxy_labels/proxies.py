"""Describes the reverse proxy of a Compose project, which the ingress replaces; see docs/proxy-labels.md."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path, PurePosixPath
from typing import Final

from cloudless.manifest.foreign.compose.container import labels_of
from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.ports import ports_of
from cloudless.manifest.foreign.compose.project import Project, label_value
from cloudless.manifest.foreign.compose.proxy_labels.route_labels import TRUSTED_PROXIES
from cloudless.manifest.foreign.compose.proxy_labels.routers import Labelled
from cloudless.manifest.foreign.compose.storage.binds import local_path
from cloudless.manifest.foreign.compose.storage.mounts import Mount, clean, mounts_of
from cloudless.manifest.foreign.compose.values import as_mapping, at_of
from cloudless.manifest.foreign.kubernetes_values import below, text_below
from cloudless.manifest.foreign.reading import Reader, word
from cloudless.manifest.foreign.route_effects import PRIVATE
from cloudless.resources.ingress.proxy import TRAEFIK
from cloudless.yamlfile.loader import Mapping

_IMAGE: Final = re.compile(
    r"(?:.*/)?(?:(traefik(?!:v?1\b)|caddy-docker-proxy|nginx-proxy)|acme-companion|letsencrypt-nginx-proxy-companion)"
    r"(?:[:@][^/]*)?"
)
_UNREAD: Final = re.compile(r"/htpasswd|/vhost\.d|/conf\.d|\.conf$|\.tmpl$|Caddyfile|^/etc/caddy|[/.]ca\.crt$")
_FILES_MAX: Final = 1000
_BY_HAND: Final = "state its settings in the labels of the routed services"


@dataclass(frozen=True, slots=True)
class Proxy:
    name: str
    program: str  # empty for a companion that only gets certificates
    source: Reader
    labelled: Labelled
    mounts: dict[str, Mount]  # including configs and secrets
    public_ports: dict[int, int]  # the container's ports that are published on every address, with the node's
    bound_ports: frozenset[int]  # those that are published only on some address
    is_on_host: bool

    def published(self, port: int) -> int | None:
        """Returns the node's port for a container's port if it is published on every address, or else None."""
        return port if self.is_on_host else self.public_ports.get(port)

    @property
    def is_public(self) -> bool:
        return self.is_on_host or bool(self.public_ports)


def program_of(image: str) -> str | None:
    """Returns the proxy program of an image: "" for a companion that only gets certificates, None for any other."""
    found = _IMAGE.fullmatch(image[:500])
    return found and (found[1] or "")


def described(project: Project, name: str, program: str, source: Reader) -> Proxy:
    """Builds the `Proxy` of a service from its labels, mounts and published ports."""
    mounts = mounts_of(source)
    for section, directory in (("configs", "/"), ("secrets", "/run/secrets")):
        for node in source.nodes(section):
            is_long = isinstance(node, Mapping)
            given = word(node, "target") or word(node, "source") if is_long else source.text_of(node, section)
            target = clean(str(PurePosixPath(directory, given)))
            mounts[target] = Mount(section, "", target, at_of(node))
    published = [port for port in ports_of(source).published if port.protocol == "TCP"]
    public = {port.target: port.node_port for port in published if not port.address}
    bound = frozenset(port.target for port in published) - public.keys()
    labels = labels_of(source, source.inner("deploy"), project)
    labelled = Labelled(labels, (), is_replaced=True, networks=docker_networks(project, source))
    return Proxy(name, program, source, labelled, mounts, public, bound, source.peek("network_mode") == "host")


def docker_networks(project: Project, source: Reader) -> tuple[str, ...]:
    """Returns the names that Docker would give a service's networks."""
    listed = as_mapping(source.node.items.get("networks")) if source.node is not None else None
    names = list(listed.items) if isinstance(listed, Mapping) and listed.items else ["default"]
    defined, found = project.sections.get("networks"), []
    for name in names:
        own = below(defined, name)
        is_external = below(own, "external") is not None and text_below(own, "external").lower() != "false"
        stated = text_below(own, "name") or text_below(own, "external", "name") or (name if is_external else "")
        found.append(label_value(stated or project.scoped(name)))
    return tuple(found)


def is_shared(project: Project, proxy: Proxy) -> bool:
    """Returns whether other projects are meant to join the proxy. Their routes would stay open if it were refused."""
    return proxy.is_on_host or not all(network.startswith(project.scoped("")) for network in proxy.labelled.networks)


def close_or_refuse(project: Project, proxy: Proxy, at: At, what: str, remedy: str) -> None:
    """Reports a setting for which the coordinators close routes: as a warning if the proxy is shared, else an error."""
    if is_shared(project, proxy):
        project.translation.warn(at, "", f"{what}; the routes that depend on it are closed", remedy)
    else:
        project.translation.report(at, "", what, remedy)


def check(project: Project, proxy: Proxy, *, is_alone: bool) -> None:
    """Reports a proxy that publishes no public port, and mounted files that may protect routes but are not read."""
    if not proxy.is_public and not proxy.labelled.is_private and (is_alone or is_shared(project, proxy)):
        what = "the proxy publishes no port on all addresses, so only private routes are served"
        project.translation.warn(proxy.source.at, "", what, f"publish its ports, or give it the label {PRIVATE}=true")
    elif not proxy.is_public and not proxy.labelled.is_private:
        what = "the proxy publishes no port on all addresses, but every ingress node would serve its routes"
        remedy = (
            f"publish its ports as in 80:80, or give it the label {PRIVATE}=true; point a tunnel at an ingress node"
        )
        project.translation.report(proxy.source.at, "", what, remedy)
    for mount in proxy.mounts.values() if proxy.program != TRAEFIK else ():
        if mount.kind == "volume" and "htpasswd" not in mount.target:
            continue  # the usual ones hold generated files
        files = files_of(project, mount, mount.target)
        if unread := next(filter(_UNREAD.search, [mount.target] if files is None else files), ""):
            what = f"{unread[:200]} may protect routes, and the ingress does not read it"
            project.translation.report(mount.at, "", what, f"{_BY_HAND}, then remove the mount")


def files_of(project: Project, mount: Mount, target: str) -> dict[str, Path] | None:
    """Returns the local files at or below `target` in the mount, by their path in the container; None if unknown."""
    root = local_path(mount, project) if mount.kind == "bind" else None
    if root is None or project.workstation is None:
        return None
    path = root / PurePosixPath(target).relative_to(mount.target)
    try:
        if project.workstation.status(path) is None:
            return None if path == root and path.suffix not in ("", ".d") else {}  # Docker creates a directory
        if project.workstation.is_file(path):
            return {target: path}
        found = [file for file, _ in islice(project.workstation.files_below(path), _FILES_MAX + 1)]
    except OSError:
        return None
    return None if found[_FILES_MAX:] else {f"{target}/{file.relative_to(path).as_posix()}": file for file in found}


def behind(proxy: Proxy, services: dict[str, Labelled]) -> dict[str, Labelled]:
    """Returns the services and the proxy itself, with the proxy's privacy and trusted proxies as their defaults."""
    own = proxy.labelled.labels
    shared = {key: own[key] for key in (PRIVATE, TRUSTED_PROXIES) if key in own}
    others = {name: replace(service, labels=shared | service.labels) for name, service in services.items()}
    return others | {proxy.name: proxy.labelled}
