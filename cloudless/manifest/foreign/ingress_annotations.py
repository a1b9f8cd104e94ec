"""Reads the annotations with which controllers and cert-manager extend a Kubernetes Ingress."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.manifest.foreign.kubernetes_values import is_off, is_on
from cloudless.manifest.foreign.reading import Reader
from cloudless.manifest.foreign.traefik_rules import entry_point

UNPROTECTED: Final = "it may protect the routes, and cannot be honoured"
PROTECT: Final = "remove it, and use basic authentication or an allow list, or protect the application itself"
_NGINX: Final = ("nginx.ingress.kubernetes.io", "ingress.kubernetes.io")
_CONTROLLERS: Final = re.compile(
    r"ingress|nginx\.(org|com)|haproxy|konghq|contour|apisix|traefik|networking\.gke|pomerium|tailscale|skipper|zalando"
)
_PRIVATE_CLASS: Final = re.compile(r"intern|intranet|private|tailscale|pomerium|vpn|(^|[-.])lan($|[-.])")
# Annotations of ingress-nginx; unknown ones are refused.
_TUNING: Final = re.compile(
    r"proxy-(buffer.*|busy-buffers-size|connect-timeout|send-timeout|http-version|max-temp-file-size|next-upstream.*"
    r"|request-buffering|cookie-.*|redirect-.*)|client-body-buffer-size|cors-.*|enable-(cors|.*-log|open.*)|open.*"
    r"|affinity.*|session-cookie-.*|upstream-(hash-by.*|vhost)|load-balance|service-upstream|mirror-.*|http2-.*"
    r"|connection-proxy-header|custom-http-errors|default-backend|app-root|from-to-www-redirect|server-alias"
    r"|preserve-trailing-slash|use-port-in-redirects|x-forwarded-prefix|relative-redirects|websocket-services"
)
_REROUTING: Final = re.compile(r"canary.*|(permanent|temporal)-redirect.*|ssl-passthrough|secure-backends|fastcgi-.*")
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
    at: tuple[int, int]
    options: dict[str, Any] = field(default_factory=dict)  # fields of the native spec
    issued: bool = False  # cert-manager would write the TLS secrets
    https_only: bool = False
    redirects: bool | None = None
    protocol: str = ""
    regex: bool = False
    rewrite: str = ""
    obstacle: tuple[str, str] | None = None  # the key and why the routes would not work

    @property
    def protects(self) -> bool:
        return "basicAuth" in self.options or "allowFrom" in self.options


def check_class(source: Reader, key: str, name: str) -> None:
    if _PRIVATE_CLASS.search(name.lower()):
        what = f"the class {name[:60]!r} seems to be private, but every ingress node would serve the routes"
        source.refuse(key, what, "remove it, and set nginx.ingress.kubernetes.io/allowlist-source-range")


def read_annotations(source: Reader, namespace: str) -> Annotations:
    found = Annotations(source.at)
    auth: dict[str, tuple[str, str]] = {}
    for key in source.names():
        (domain, _, name), value = key.rpartition("/"), source.peek(key).strip()
        if key in ("cert-manager.io/cluster-issuer", "cert-manager.io/issuer", "kubernetes.io/tls-acme"):
            found.issued |= not is_off(value)
        elif key == "kubernetes.io/ingress.class":
            check_class(source, key, value)
        elif key == "kubernetes.io/ingress.allow-http":
            found.https_only |= is_off(value)
        elif domain in _NGINX and name in ("auth-type", "auth-secret", "auth-realm", "auth-secret-type"):
            auth[name] = key, value
        elif not _CONTROLLERS.search(domain or name):
            _unknown(source, key, domain)
        elif not _honour(source, key, value, found):
            if (_TUNING.fullmatch(name) and domain in _NGINX) or _HARMLESS.fullmatch(name):
                source.warn(key, "ignored: the routes are served without it")
            elif _REROUTING.fullmatch(name) and not is_off(value):
                found.obstacle = key, f"{name} is not supported"
            elif not _REROUTING.fullmatch(name) and not (name.startswith("enable-") and is_off(value)):
                source.refuse(key, UNPROTECTED, PROTECT)
    if auth:
        _basic_auth(source, auth, namespace, found)
    return found


def _unknown(source: Reader, key: str, domain: str) -> None:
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
            networks = [each.strip() for each in value.split(",")]
            if found.options.setdefault("allowFrom", networks) != networks:
                source.refuse(key, "another annotation has a different allow list", "keep one of them")
        case "ssl-redirect" if key.startswith(_NGINX):
            found.redirects = not is_off(value)
        case "force-ssl-redirect" | "ssl-redirect" | "redirect-to-https" | "router.tls":
            found.https_only |= not is_off(value)
        case "router.tls.certresolver":
            found.https_only = found.issued = True
        case "router.entrypoints":
            kinds = {entry_point(each) for each in value.split(",")}
            found.https_only |= kinds == {"https"}
            return None not in kinds
        case "scheme":
            return value == "internet-facing"
        case "satisfy":
            return value == "all"
        case "proxy-body-size" | "client-max-body-size":
            if (size := _SIZE.fullmatch(value)) is None:
                source.refuse(key, f"{value[:40]!r} is not a size", "write one such as 8m, or 0 for no limit")
            elif count := int(size[1]) * 1024 ** " kmg".index(size[2].lower() or " "):
                found.options["maxBodySize"] = count
        case "proxy-read-timeout" if re.fullmatch("[1-9][0-9]{0,9}s?", value):
            seconds = int(value.removesuffix("s"))
            found.options["timeout"] = f"{min(seconds, 86_400)}s"
            if seconds > 86_400:
                source.warn(key, "the timeout is 24h, which is the longest")
        case "backend-protocol":
            found.protocol = "h2c" if value.upper() == "GRPC" else ""
            if value.upper() not in ("GRPC", "HTTP", "AUTO_HTTP"):
                found.obstacle = key, f"the proxy speaks HTTP and gRPC to replicas, not {value[:20]}"
        case "use-regex":
            found.regex = is_on(value)
        case "rewrite-target":
            found.rewrite = value
        case _:
            return False
    return True


def _basic_auth(source: Reader, stated: dict[str, tuple[str, str]], namespace: str, found: Annotations) -> None:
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
    realm = re.sub(r"[^ !#-\[\]-~]", "", stated.get("auth-realm", ("", ""))[1])[:128]
    found.options["basicAuth"] = {"secret": secret or "none", "realm": realm or None}
