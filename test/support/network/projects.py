"""Compose projects with proxy labels, and the routes that they give together."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, Final

import yaml

from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.exposure.proxies import Effective, effective
from cloudless.manifest import Parsed, Source, parse
from cloudless.manifest.workstation import Workstation
from cloudless.resources.ingress.model import IngressSpec

SOCKET: Final = "/var/run/docker.sock:/var/run/docker.sock:ro"


def traefik(*flags: str, labels: Mapping[str, str] | None = None, **fields: Any) -> dict[str, Any]:
    """A Compose service."""
    own = {"image": "traefik:v3", "ports": ["80:80", "443:443"], "volumes": [SOCKET], "command": list(flags)}
    return own | {"labels": dict(labels or {})} | fields


def routed(name: str, *labels: str, image: str = "web:1", **fields: Any) -> dict[str, Any]:
    """A Compose service with a router for NAME.test. A label that starts with a dot is a setting of that router."""
    router = f"traefik.http.routers.{name}"
    own = [f"{router}.rule=Host(`{name}.test`)", *(router + each if each[0] == "." else each for each in labels)]
    return {"image": image, "expose": [80], "labels": own, **fields}


def project(name: str, **services: Any) -> str:
    return str(yaml.safe_dump({"name": name, "services": services}, sort_keys=False))


def translated(text: str, directory: Path = Path("/project"), *profiles: str) -> Parsed:
    workstation = Workstation(directory, {}, ComposeSettings(profiles))
    return parse([Source("compose.yaml", text)], workstation=workstation)


def effective_routes(documents: Iterable[Any]) -> dict[str, Effective]:
    """By the names of their ingresses, as if all documents were in one namespace."""
    every = list(documents)
    configs = [each for each in every if each.kind.name == "ProxyConfig"]
    return {e.metadata.name: effective(e.metadata, e.spec, configs) for e in every if e.kind.name == "Ingress"}


def effective_specs(documents: Iterable[Any]) -> dict[str, IngressSpec]:
    return {name: each.spec for name, each in effective_routes(documents).items()}
