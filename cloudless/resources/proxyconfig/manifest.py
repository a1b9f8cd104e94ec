"""Defines the manifest of the ProxyConfig kind."""

from __future__ import annotations

from dataclasses import dataclass

from cloudless.core.fields import Declared
from cloudless.resources import registered
from cloudless.resources.document import Document
from cloudless.resources.ingress.manifest import IngressManifest
from cloudless.resources.proxyconfig.model import (
    ProxyConfigSpec,
    ProxyEntryPoint,
    ProxyMiddleware,
    validate_proxy_config,
)


@dataclass(frozen=True, slots=True)
class ProxyConfigManifest(Document):
    spec: ProxyConfigSpec

    kind = registered("ProxyConfig")
    validate = validate_proxy_config
    field_docs = {
        "metadata": "Name and namespace. A Compose project's has the name of the project.",
        "spec": "The proxy's defaults, entry points and middlewares.",
    }
    spec_docs = {
        **IngressManifest.spec_docs,
        ProxyConfigSpec: {
            "program": Declared(
                "traefik, caddy-docker-proxy or nginx-proxy. When left out, it only shares middlewares.",
                if_empty="the config only shares middlewares",
            ),
            "must_enable": "Serves only the services with traefik.enable=true, as exposedByDefault=false does.",
            "constraints": "Serves only the services whose labels match this expression of Traefik.",
            "entry_points": "The proxy's ports. A route on none of them is closed.",
            "middlewares": "Middlewares that routes and entry points use by name.",
            "private": "Makes its routes private, unless their service has cloudless.dev/private=false.",
            "trusted_proxies": "The default of its routes' trustedProxies.",
            "networks": "Its Docker networks. Among several proxies, a route uses the one on its network.",
            "removed": "Name of the deleted ProxyConfig that this one stands for. It keeps that one's routes closed.",
            "used_by": "With removed: the projects whose routes it served.",
        },
        ProxyEntryPoint: {
            "name": "Name, in lower case.",
            "port": "The published port. Those on 80 and 443 are preferred, and 443 means HTTPS.",
            "public": "Whether it is published on all addresses. Otherwise it serves only private routes.",
            "tls": "Whether all its routers have TLS.",
            "as_default": "Whether it gets the routers that name no entry point.",
            "redirects": "Whether it only redirects to HTTPS.",
            "middlewares": "Names of the middlewares that come before those of each router.",
            "unsupported": "A setting that cannot be honoured. The routes on the entry point are closed.",
        },
        ProxyMiddleware: {
            "name": "Name in lower case, with @file for one of the file provider.",
            "steps": "As the middlewares of an ingress.",
            "allow_from": Declared(
                "Client addresses or networks that may pass; all when left out.", if_empty="all addresses may pass"
            ),
            "deny_from": "Client addresses or networks that may not pass.",
            "basic_auth": "Asks for a user name and a password.",
            "forward_auth": "Asks a checker about each request.",
            "max_body_size_bytes": Declared(
                "Largest request body; no limit when left out.", if_empty="the body has no limit"
            ),
            "https_only": "Redirects plain HTTP to HTTPS.",
            "unsupported": "A setting that cannot be honoured. The routes that use the middleware are closed.",
            "defined_by": "The service whose labels define it. The proxy must accept that service.",
        },
    }
