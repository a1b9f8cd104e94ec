"""Reads the annotations with which controllers and cert-manager extend a Kubernetes Ingress."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.manifest.foreign.kubernetes_values import is_off, is_on
from cloudless.manifest.foreign.nginx_annotations import NGINX, take_effects
from cloudless.manifest.foreign.reading import Reader
from cloudless.manifest.foreign.route_effects import (
    LONG_TIMEOUT,
    MISSPELT_PRIVATE,
    NGINX_BODY_BYTES,
    NO_DEVICES,
    PRIVATE,
    PROTECT,
    UNPROTECTED,
    Effects,
    asks_privacy,
    lacks_devices,
    misspells_private,
    realm_of,
)
from cloudless.manifest.foreign.traefik_rules import entry_point
from cloudless.resources.ingress import monitors
from cloudless.resources.ingress.model import H2C, HTTPS, TIMEOUT_MS_NONE

_CONTROLLERS: Final = re.compile(
    r"ingress|nginx\.(org|com)|haproxy|konghq|contour|apisix|traefik|networking\.gke|pomerium|tailscale|skipper|zalando"
)
# The classes that controllers install for their public address. Any other may belong to a private one.
_STOCK_CLASSES: Final = (
    "", "nginx", "traefik", "haproxy", "kong", "contour", "cilium", "istio", "apisix", "caddy", "public", "alb", "gce",
    "openshift-default", "webapprouting.kubernetes.azure.com", "azure-application-gateway", "azure/application-gateway",
)  # fmt: skip
# Annotations of ingress-nginx; unknown ones are refused.
_TUNING: Final = re.compile(
    r"proxy-(buffer.*|busy-buffers-size|connect-timeout|send-timeout|http-version|max-temp-file-size|next-upstream.*"
    r"|request-buffering|cookie-.*|redirect-.*)|client-body-buffer-size|cors-.*|enable-(cors|.*-log|open.*)|open.*"
    r"|affinity.*|session-cookie-.*|upstream-(hash-by.*|vhost)|load-balance|service-upstream|mirror-.*|http2-.*"
    r"|connection-proxy-header|custom-http-errors|default-backend|app-root|from-to-www-redirect|server-alias"
    r"|preserve-trailing-slash|use-port-in-redirects|x-forwarded-prefix|relative-redirects|websocket-services"
    r"|auth-(cache-.*|keepalive.*|always-set-cookie)|limit-(white|allow)list"
)
_REROUTING: Final = re.compile(r"canary.*|secure-backends|fastcgi-.*")
# Harmless annotations of other known controllers; unknown ones are refused too.
_HARMLESS: Final = re.compile(
    r"(?!.*(auth|oidc|jwt|limit|snippet)).*(health|timeout|buffer|websocket|cors|affinity|sticky|static-ip|certificate-arn|managed-certificates).*"
    r"|target-type|target-group-attributes|listen-ports|group\..*|tags|subnets|success-codes|load-balanc.*"
    r"|preserve-?host(header)?|backends|url-map|(https-)?(forwarding-rule|target-proxy)|ssl-cert|pre-shared-cert"
)
# For unlisted controllers: keys that suggest access control.
_PROTECTING: Final = re.compile(
    r"auth(?!ors?($|[^a-z]))|allow|deny|(white|black|grey|gray|block).?list|oidc|openid|jwt|saml|ldap|mtls|waf|polic(y|ies)"
    r"|client.?(cert|ca|tls|ssl)|(tls|ssl).?(client|verify)|middleware|plugin|module|snippet|security|firewall|restrict"
    r"|passw|api.?key|source.?range|cidr|rate.?limit|limit.?(req|conn)|antibot|captcha|crowdsec|access(?!.?log)"
    r"|(^|[^a-z])(sso|acls?)($|[^a-z])",
    re.IGNORECASE,
)
# Annotations of tools that do not handle requests.
_BOOKKEEPING: Final = re.compile(
    r"(.*\.)?(kubectl\.kubernetes\.io|config\.kubernetes\.io|helm\.sh|argoproj\.io|fluxcd\.io|kapp\.k14s\.io)"
)
_CERT_MANAGER: Final = ("cert-manager.io", "acme.cert-manager.io")
_SIZE: Final = re.compile(r"([0-9]{1,12})([kmg]?)", re.IGNORECASE)


@dataclass(slots=True)
class Annotations:
    """Holds the routing settings that the annotations of one Ingress ask for."""

    at: tuple[int, int]
    effects: Effects = field(default_factory=Effects)
    states_privacy: bool = False
    passthrough: bool = False
    issued: bool = False  # cert-manager would write the TLS secrets
    https_only: bool = False
    redirects: bool | None = None
    protocol: str = ""
    regex: bool = False
    rewrite: str = ""
    obstacle: tuple[str, str] | None = None  # the key and why the routes would not work

    @property
    def protects(self) -> bool:
        return self.effects.protects

    @property
    def options(self) -> dict[str, Any]:
        return self.effects.options


def check_class(source: Reader, key: str, name: str, *, is_stated: bool = False) -> None:
    """Refuses an ingress class that may be private, unless an annotation states the routes' privacy (`is_stated`)."""
    if not is_stated and name not in _STOCK_CLASSES:
        what = f"the class {name[:60]!r} may be private, but every ingress node would serve the routes"
        source.refuse(key, what, f'add the annotation {PRIVATE}: "true" for private devices, or "false" for anyone')


def read_annotations(source: Reader, namespace: str, ingress_class: str = "") -> Annotations:
    """Returns the options and effects of an Ingress's annotations, and refuses or warns of the rest."""
    defaults = _defaults(source, ingress_class or source.peek("kubernetes.io/ingress.class"))
    found = Annotations(source.at, take_effects(source))
    found.options.update(defaults)
    found.states_privacy = PRIVATE in source
    if found.states_privacy and asks_privacy(source.word(PRIVATE)):
        found.options["private"] = True
    if monitors.LABEL in source:
        found.options["monitors"] = monitors.from_label(source.word(monitors.LABEL))
    for key in filter(misspells_private, source.names()):
        source.refuse(key, *MISSPELT_PRIVATE)
    auth: dict[str, tuple[str, str]] = {}
    for key in source.names():
        (domain, _, name), value = key.rpartition("/"), source.peek(key).strip()
        if key in ("cert-manager.io/cluster-issuer", "cert-manager.io/issuer", "kubernetes.io/tls-acme"):
            found.issued |= not is_off(value)
        elif key == "kubernetes.io/ingress.class":
            check_class(source, key, value, is_stated=found.states_privacy)
        elif key == "kubernetes.io/ingress.allow-http":
            found.https_only |= is_off(value)
        elif domain in NGINX and name in ("auth-type", "auth-secret", "auth-realm", "auth-secret-type"):
            auth[name] = key, value
        elif not _CONTROLLERS.search(domain or name):
            _report_unknown(source, key, domain)
        elif not _honour(source, key, value, found):
            if (_TUNING.fullmatch(name) and domain in NGINX) or _HARMLESS.fullmatch(name):
                source.warn(key, "ignored: the routes are served without it")
            elif _REROUTING.fullmatch(name) and not is_off(value):
                found.obstacle = key, f"{name} is not supported"
            elif not _REROUTING.fullmatch(name) and not (name.startswith("enable-") and is_off(value)):
                source.refuse(key, UNPROTECTED, PROTECT)
    if auth:
        _basic_auth(source, auth, namespace, found)
    found.effects.limit_devices()
    if lacks_devices(found.effects):
        source.warn(PRIVATE, *NO_DEVICES)
    return found


def _defaults(source: Reader, ingress_class: str) -> dict[str, object]:
    """Returns the default route options of the controller that the class names, or else the annotations."""
    for hint in (ingress_class, " ".join(source.names())):
        if "traefik" in hint:
            return {"timeout": LONG_TIMEOUT}
        if "nginx" in hint:
            return {"maxBodySize": NGINX_BODY_BYTES}
    return {}


def _report_unknown(source: Reader, key: str, domain: str) -> None:
    """Refuses an unknown annotation that suggests access control, and warns of others except bookkeeping ones."""
    if _BOOKKEEPING.fullmatch(domain):
        return
    if _PROTECTING.search(key) and domain not in _CERT_MANAGER:
        source.refuse(key, UNPROTECTED, PROTECT)
    else:
        source.warn(key, "ignored: the routes are served without it")


def _honour(source: Reader, key: str, value: str, found: Annotations) -> bool:
    """Converts the annotation if it has a native counterpart. Returns whether it does."""
    match key.rpartition("/")[2]:
        case "allowlist-source-range" | "whitelist-source-range" | "inbound-cidrs":
            networks = [network.strip() for network in value.split(",")]
            if found.options.setdefault("allowFrom", networks) != networks:
                source.refuse(key, "another annotation has a different allow list", "keep one of them")
        case "ssl-redirect" if key.startswith(NGINX):
            found.redirects = not is_off(value)
        case "force-ssl-redirect" | "ssl-redirect" | "redirect-to-https" | "router.tls":
            found.https_only |= not is_off(value)
        case "router.tls.certresolver":
            found.https_only = found.issued = True
        case "router.entrypoints":
            kinds = {entry_point(name) for name in value.split(",")}
            found.https_only |= kinds == {"https"}
            return None not in kinds or found.states_privacy
        case "scheme":
            return value == "internet-facing"
        case "satisfy":
            return value == "all"
        case "proxy-body-size" | "client-max-body-size":
            if (size := _SIZE.fullmatch(value)) is None:
                source.refuse(key, f"{value[:40]!r} is not a size", "write one such as 8m, or 0 for no limit")
            else:
                found.options["maxBodySize"] = int(size[1]) * 1024 ** " kmg".index(size[2].lower() or " ")
        case "proxy-read-timeout" if re.fullmatch("[1-9][0-9]{0,9}s?", value):
            found.options["timeout"] = f"{min(int(value.removesuffix('s')) * 1000, TIMEOUT_MS_NONE)}ms"
        case "ssl-passthrough":
            found.passthrough = is_on(value)
        case "proxy-ssl-verify":
            return value in ("off", "false")
        case "backend-protocol":
            found.protocol = {"GRPC": H2C, "HTTPS": HTTPS}.get(value.upper(), "")
            if value.upper() not in ("GRPC", "HTTP", "HTTPS", "AUTO_HTTP"):
                found.obstacle = key, f"the proxy speaks HTTP, HTTPS and gRPC to replicas, not {value[:20]}"
        case "use-regex":
            found.regex = is_on(value)
        case "rewrite-target":
            found.rewrite = value
        case _:
            return False
    return True


def _basic_auth(source: Reader, stated: dict[str, tuple[str, str]], namespace: str, found: Annotations) -> None:
    """Converts nginx's auth annotations to the `basicAuth` option in `found`, and refuses unsupported ones."""
    first = next(iter(stated.values()))[0]
    key, kind = stated.get("auth-type", (first, ""))
    secret_key, reference = stated.get("auth-secret", (first, ""))
    other, _, secret = reference.rpartition("/")
    if kind != "basic":
        source.refuse(key, "only basic authentication is supported", "set auth-type: basic")
    elif not secret or other not in ("", namespace):
        source.refuse(secret_key, "auth-secret must name a secret of the Ingress's namespace", "create one there")
    elif stated.get("auth-secret-type", ("", "auth-file"))[1] != "auth-file":
        source.refuse(stated["auth-secret-type"][0], "only auth-file is supported", "put the users in the key auth")
    realm = realm_of(stated.get("auth-realm", ("", ""))[1])
    found.options["basicAuth"] = {"secret": secret or "none", "realm": realm or None}
