"""Finds the services of a project that the ingress replaces: proxies that watch Docker, and their socket proxies."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from cloudless.manifest.foreign.compose.container import command_line
from cloudless.manifest.foreign.compose.project import Project
from cloudless.manifest.foreign.compose.proxy_labels import proxies, traefik_files
from cloudless.manifest.foreign.compose.proxy_labels.proxies import Proxy
from cloudless.manifest.foreign.compose.proxy_labels.routers import texts_of
from cloudless.manifest.foreign.compose.storage.binds import ENGINE_SOCKET
from cloudless.manifest.foreign.compose.storage.mounts import mounts_of
from cloudless.manifest.foreign.reading import Reader, Translation
from cloudless.resources.ingress.proxy import TRAEFIK
from cloudless.yamlfile.problem import Level

_SOCKET_PROXY: Final = re.compile(r"(?:.*/)?(?:docker-)?socket-proxy(?:[:@][^/]*)?")
# By its name, a container of another project. Any other address may be a machine that still runs Docker.
_SOCKET_PROXY_URL: Final = re.compile(r"(?:tcp|http)://(?=[\w-]*(?:sock|proxy))[\w-]+(?::\d+)?/?", re.IGNORECASE)
_ENDPOINTS: Final = ("DOCKER_HOST", "providers.docker.endpoint", "providers.swarm.endpoint")


def _quiet(project: Project, source: Reader) -> tuple[Project, Reader]:
    """Returns copies of the project and the service that discard problems, for a look before it is converted."""
    translation = Translation(project.translation.file)
    return replace(project, translation=translation, files={}), Reader(translation, source.node, "")


def _mounts_socket(source: Reader) -> bool:
    """Returns whether the service mounts a container engine's socket, without reporting problems."""
    mounts = mounts_of(Reader(Translation(""), source.node, "")).values()
    return any(ENGINE_SOCKET.search(mount.source) for mount in mounts)


def _is_socket_proxy(source: Reader) -> bool:
    return bool(_SOCKET_PROXY.fullmatch(source.peek("image")[:500])) and _mounts_socket(source)


def proxy_program(project: Project, source: Reader, *, has_socket_proxy: bool = False) -> str | None:
    """Returns the program of a proxy that watches Docker ("" for a certificate companion), or None for other
    services."""
    program = proxies.program_of(source.peek("image"))
    if program is None or "build" in source:
        return None
    if _mounts_socket(source):
        return program
    project, source = _quiet(project, source)
    settings = traefik_files.environment(project, source)
    if program == TRAEFIK:
        project, source = _quiet(project, source)
        settings |= traefik_files.static_settings(project, proxies.described(project, "", program, source))
    endpoints = [settings[key][0][:500] for key in _ENDPOINTS if key in settings]
    if has_socket_proxy and (endpoints or project.translation.problems):  # unreadable settings are refused later
        return program
    return program if any(map(_SOCKET_PROXY_URL.fullmatch, endpoints)) else None


def take_proxies(project: Project, enabled: dict[str, Reader]) -> tuple[dict[str, Proxy], set[str]]:
    """Removes from `enabled` the proxies that watch Docker, and the socket proxies that no other service uses.
    Returns the former, and the names of both."""
    found, translation = {}, project.translation
    sockets = [name for name, source in enabled.items() if _is_socket_proxy(source)]
    for name, source in list(enabled.items()):
        if (program := proxy_program(project, source, has_socket_proxy=bool(sockets))) is not None:
            what = f"not started: the fabric's ingress {'serves its routes' if program else 'gets the certificates'}"
            translation.warn(source.at, "", what, "see `cloudlessctl get ingress`", level=Level.NOTE)
            found[name] = proxies.described(project, name, program, enabled.pop(name))
    taken = {name: enabled.pop(name) for name in sockets if found}
    texts = {name: _text_of(project, source) for name, source in enabled.items() if taken}
    for name, source in taken.items():
        hosts = "|".join(re.escape(host) for host in (name, source.peek("container_name")) if host)
        address = re.compile(rf"(?<![\w.-])(?:{hosts})(?![\w.-])")
        if user := next((other for other, text in texts.items() if address.search(text)), ""):
            what = f"{user[:60]} reads Docker through {name[:60]}, but nodes do not run Docker"
            remedy = f"remove {user[:60]} or that setting of it; the ingress needs no socket proxy"
            translation.report(enabled[user].at, "", what, remedy)
        else:
            translation.warn(
                source.at,
                "",
                "not started: nodes do not run Docker, and the ingress needs no socket proxy",
                level=Level.NOTE,
            )
    for index, proxy in enumerate(known for known in found.values() if known.program):
        if index:
            what = "the ingress can replace only one proxy of a project"
            translation.report(proxy.source.at, "", what, "move this service to a project of its own")
        else:
            proxies.check(project, proxy, is_alone=not enabled)
    return found, {*found, *taken}


def _text_of(project: Project, source: Reader) -> str:
    """Returns a service's command line and the values of its variables as one text."""
    project, source = _quiet(project, source)
    words = [part.text for key in ("entrypoint", "command") for part in command_line(source, key) or ()]
    return " ".join([*words, *texts_of(traefik_files.environment(project, source)).values()])
