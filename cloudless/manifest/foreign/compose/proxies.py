"""Finds the reverse proxy of a Compose project, which the ingress replaces; see docs/proxy-labels.md."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from itertools import islice
from pathlib import Path, PurePosixPath
from typing import Final

from cloudless.manifest.foreign.compose.binds import ENGINE_SOCKET, local_path
from cloudless.manifest.foreign.compose.container import labels_of
from cloudless.manifest.foreign.compose.mounts import Mount, clean, mounts_of
from cloudless.manifest.foreign.compose.ports import ports_of
from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.foreign.compose.route_labels import TRUSTED_PROXIES
from cloudless.manifest.foreign.compose.routers import Labelled
from cloudless.manifest.foreign.compose.values import at_of
from cloudless.manifest.foreign.reading import Reader, Translation, word
from cloudless.manifest.foreign.route_effects import PRIVATE
from cloudless.yamlfile.loader import Mapping

TRAEFIK: Final = "traefik"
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
    public_ports: frozenset[int] | range  # of the container, published on every address


def take_proxies(project: Project, enabled: dict[str, Reader]) -> dict[str, Proxy]:
    """Removes the proxies that watch Docker from `enabled`. One without the socket is an ordinary service."""
    found = {}
    for name, source in list(enabled.items()):
        image = _IMAGE.fullmatch(source.peek("image")[:500])
        if image is None or "build" in source:
            continue
        if any(ENGINE_SOCKET.search(m.source) for m in mounts_of(Reader(Translation(""), source.node, "")).values()):
            found[name] = _proxy(project, name, image[1] or "", enabled.pop(name))
    for index, proxy in enumerate(each for each in found.values() if each.program):
        if not enabled:
            what = "the project has only a proxy, and the fabric's ingress does that work"
            remedy = f"apply the applications' projects instead, and {_BY_HAND}"
            project.translation.report(proxy.source.at, "", what, remedy)
        elif index:
            what = "the ingress can replace only one proxy of a project"
            project.translation.report(proxy.source.at, "", what, f"remove this service, and {_BY_HAND}")
        else:
            _check(project, proxy)
    return found


def _proxy(project: Project, name: str, program: str, source: Reader) -> Proxy:
    what = f"not started: the fabric's ingress {'serves its routes' if program else 'gets the certificates'}"
    project.translation.warn(source.at, "", what, "see `cloudlessctl get ingress`")
    mounts = mounts_of(source)
    for section, directory in (("configs", "/"), ("secrets", "/run/secrets")):
        for node in source.nodes(section):
            is_long = isinstance(node, Mapping)
            given = word(node, "target") or word(node, "source") if is_long else source.text_of(node, section)
            target = clean(str(PurePosixPath(directory, given)))
            mounts[target] = Mount(section, "", target, at_of(node))
    ports = frozenset(each.target for each in ports_of(source).published if not each.address)
    labelled = Labelled(labels_of(source, source.inner("deploy"), project), (), is_replaced=True)
    is_on_host = source.peek("network_mode") == "host"
    return Proxy(name, program, source, labelled, mounts, range(1 << 16) if is_on_host else ports)


def _check(project: Project, proxy: Proxy) -> None:
    if not proxy.public_ports and not proxy.labelled.is_private:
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
    """The local files at or below `target`, which is in the mount, by their path in the container. None if unknown."""
    root = local_path(mount, project) if mount.kind == "bind" else None
    if root is None or project.workstation is None:
        return None
    path = root / PurePosixPath(target).relative_to(mount.target)
    try:
        if project.workstation.status(path) is None:
            return None if path == root and path.suffix not in ("", ".d") else {}  # Docker creates a directory
        if project.workstation.is_file(path):
            return {target: path}
        found = [each for each, _ in islice(project.workstation.files_below(path), _FILES_MAX + 1)]
    except OSError:
        return None
    return None if found[_FILES_MAX:] else {f"{target}/{each.relative_to(path).as_posix()}": each for each in found}


def behind(proxy: Proxy, services: dict[str, Labelled]) -> dict[str, Labelled]:
    """The services and the proxy itself. Its privacy and trusted proxies are the default of the others."""
    own = proxy.labelled.labels
    shared = {key: own[key] for key in (PRIVATE, TRUSTED_PROXIES) if key in own}
    others = {name: replace(each, labels=shared | each.labels) for name, each in services.items()}
    return others | {proxy.name: proxy.labelled}
