"""Reads VIRTUAL_HOST and the other variables of nginx-proxy and its ACME companion."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.proxy_labels.routers import FROM_IMAGE, Labelled, Router, texts_of
from cloudless.manifest.foreign.kubernetes_values import texts_below
from cloudless.manifest.foreign.reading import Translation
from cloudless.manifest.foreign.route_effects import NGINX_BODY_BYTES, PROTECT, UNPROTECTED, Effects, Refused, listed
from cloudless.manifest.foreign.route_matches import Match, both, of_host, of_host_regex, of_path_regex, path_regex
from cloudless.resources.ingress.model import EXACT, H2C, HTTP, HTTPS
from cloudless.resources.ingress.proxy import NGINX
from cloudless.yamlfile import loader

_MULTIPORTS: Final = "VIRTUAL_HOST_MULTIPORTS"
_VERIFY_CLIENT: Final = "com.github.nginx-proxy.nginx-proxy.ssl_verify_client"
_INTERNAL: Final = ("127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "fc00::/7")
_PROTOCOLS: Final = {"http": HTTP, "https": HTTPS, "grpc": H2C}
_OF_HOST: Final = ("HTTPS_METHOD", "HSTS", "CERT_NAME")  # one service sets these for all of its host
_REGEX_PRIORITY: Final = 1000  # nginx prefers an exact path, then a regular expression, then the longest prefix

_Location = tuple[str, str, Mapping[str, str]]  # the host, the path, and port, proto and dest


def routers_of(translation: Translation, services: Mapping[str, Labelled]) -> Iterator[Router]:
    """Yields a router for each host and path that the services' nginx-proxy variables declare."""
    found = [(name, *entry) for name, service in services.items() for entry in _read_locations(translation, service)]
    of_hosts: dict[str, dict[str, str]] = {}
    for name, _, (host, _, _) in found:
        own = services[name].environment
        of_hosts.setdefault(host, {}).update({key: own[key][0] for key in _OF_HOST if key in own})
    variables = [texts_of(service.environment) for service in services.values()]
    certified = {
        host
        for environment in variables
        for key in ("LETSENCRYPT_HOST", "ACME_HOST")
        for host in listed(environment.get(key, ""))
    }
    for name, at, location in found:
        router = _build_router(name, at, location, services[name])
        _configure_https(router, of_hosts[location[0]], is_certified=location[0] in certified)
        yield router


def _read_locations(translation: Translation, service: Labelled) -> Iterator[tuple[At, _Location]]:
    """Yields the host, path and options of each location in a service's nginx-proxy variables."""
    variables = texts_of(service.environment)
    if not (key := next((name for name in (_MULTIPORTS, "VIRTUAL_HOST") if variables.get(name)), "")):
        return
    at = service.environment[key][1]
    if any(label.lower().startswith(("traefik.", "caddy")) for label in service.labels):
        # Some programs read the variable themselves, and a second route would avoid the labels' protections.
        translation.warn(
            at,
            "",
            f"{key} gives no route, because the service has the labels of another proxy",
            "remove one of the two",
        )
        return
    if _VERIFY_CLIENT in service.labels:
        translation.report(service.labels[_VERIFY_CLIENT][1], "", f"ssl_verify_client: {UNPROTECTED}", PROTECT)
    if variables.get("NETWORK_ACCESS", "").strip().lower() not in ("", "internal", "external"):
        place = service.environment["NETWORK_ACCESS"][1]
        translation.report(place, "", "this is neither internal nor external", "write one of the two")
    what = f"{key} becomes a route, without any passwords or limits in nginx-proxy's own files (htpasswd, vhost.d)"
    remedy = "if it had some, use the labels cloudless.dev/login-users and cloudless.dev/max-body-size"
    translation.warn(at, "", what, remedy)
    if key == _MULTIPORTS:
        try:
            yield from ((at, location) for location in _multiports(variables[key]))
        except Refused as error:
            translation.report(at, "", *error.args)
    else:
        options = {option: variables.get(f"VIRTUAL_{option.upper()}", "") for option in ("port", "proto", "dest")}
        yield from ((at, (host, variables.get("VIRTUAL_PATH") or "/", options)) for host in listed(variables[key]))


def _multiports(text: str) -> Iterator[_Location]:
    """Parses VIRTUAL_HOST_MULTIPORTS and yields its locations. Raises Refused if it is not a mapping."""
    roots, problems = loader.load(text, _MULTIPORTS)
    if problems or len(roots) != 1 or not isinstance(roots[0], loader.Mapping):
        raise Refused(f"{_MULTIPORTS} is not a mapping of hosts", "write it like {example.org: {/: {port: 8000}}}")
    for host, paths in roots[0].items.items():
        stated = paths.items if isinstance(paths, loader.Mapping) else {}
        for path in [key for key in stated if not key.startswith("external_")] or ["/"]:
            yield host, path, texts_below(stated.get(path))


def _build_router(name: str, at: At, location: _Location, service: Labelled) -> Router:
    """Builds the plain-HTTP router for one nginx-proxy location of a service."""
    host, path, options = location
    match, priority = _path(path)
    effects = Effects(options={"maxBodySize": NGINX_BODY_BYTES})
    router = Router(name, at, effects, priority, plain=True, secure=False, service=name, owner=name, program=NGINX)
    hosts = of_host_regex(host[1:]) if host.startswith("~") else [of_host(host)]
    router.matches = [both(host_match, match) or match._replace(name=host_match.name) for host_match in hosts]
    # The most specific host gets a request, whatever the paths of the others.
    if host.startswith(("~", "*")):
        router.priority -= 2 * _REGEX_PRIORITY
    router.port = 80 if len(service.ports) > 1 else min(service.ports, default=FROM_IMAGE)
    if options.get("port"):
        router.set_port(options["port"])
    router.protocol = _PROTOCOLS.get(options.get("proto") or "http", "")
    if not router.protocol:
        router.obstacle = f"the proxy speaks http, https and grpc to replicas, not {options['proto'][:20]}"
    elif router.protocol == HTTPS:
        effects.options["backendTls"] = {"insecureSkipVerify": True}  # as nginx
    if service.environment.get("NETWORK_ACCESS", ("",))[0].strip().lower() == "internal":
        effects.allow_only(_INTERNAL)
    if options.get("dest"):
        effects.add("rewrite", regex=path_regex(match), to=options["dest"])
    return router


def _path(location: str) -> tuple[Match, int]:
    """Converts an nginx location to a path match and its priority."""
    if location.startswith("~"):
        flags = "(?i)" if location.startswith("~*") else ""
        return of_path_regex(flags + location.lstrip("~* ")), _REGEX_PRIORITY
    if location.startswith("="):
        return Match(None, location.lstrip("= "), EXACT), _REGEX_PRIORITY + 1
    return Match(None, location), len(location)


def _configure_https(router: Router, variables: Mapping[str, str], *, is_certified: bool) -> None:
    """Enables HTTPS and HSTS on the router, if it has a certificate or nginx-proxy's variables ask."""
    method, hsts = variables.get("HTTPS_METHOD", ""), variables.get("HSTS") or "max-age=31536000"
    if method != "nohttps" and (is_certified or method or variables.get("CERT_NAME")):
        router.secure, router.plain = True, method == "noredirect"
        if hsts != "off" and not router.plain:
            router.effects.set_headers("responseHeaders", {"Strict-Transport-Security": hsts}, https_only=True)
