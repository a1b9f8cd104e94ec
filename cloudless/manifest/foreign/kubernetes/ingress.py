"""Converts Kubernetes' Ingress.

An Ingress whose routes could not work is skipped with a warning, so that the rest of the application still runs. It is
refused instead if it protects those routes, or if another Ingress would get their requests.
"""

from __future__ import annotations

import re
from typing import Any, Final

from cloudless.manifest.foreign.compose.values import native, put
from cloudless.manifest.foreign.ingress_annotations import Annotations, check_class, read_annotations
from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex, ingress_hosts
from cloudless.manifest.foreign.kubernetes_values import below, integer, items_below, text_below, texts_below, words
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.manifest.foreign.route_effects import LONG_TIMEOUT, PROTECT, UNPROTECTED
from cloudless.manifest.foreign.route_matches import Match, conditions_of, of_path_regex
from cloudless.resources.ingress import patterns
from cloudless.resources.ingress.hosts import is_private, wildcard_of
from cloudless.resources.ingress.model import ACME, EXACT, H2C, HTTPS, NONE, PASSTHROUGH, PREFIX, STRING_PREFIX
from cloudless.yamlfile.loader import Node

# The usual ways to strip a prefix with ingress-nginx: the end of the path, the rewrite target, and the type.
_STRIPPING: Final = (
    ("(/|$)(.*)", "/$2", PREFIX),
    ("/?(.*)", "/$1", STRING_PREFIX),
    ("/(.*)", "/$1", STRING_PREFIX),
    ("(/.*)", "$1", PREFIX),
)
_REGEX: Final = re.compile(r"[][(){}*+?|^$\\]")
_H2C: Final = ("kubernetes.io/h2c", "h2c", "grpc")


class _NotServed(Exception):
    """Signals that an Ingress's routes cannot work. The arguments are a Reader, its key, and the reason."""


def ingress(source: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> bool:
    """Converts an Ingress. Returns False if it is skipped or refused."""
    target.text("kind", "Ingress", source.at)
    stated = below(source.node, "metadata", "annotations")
    annotated = Reader(
        source.translation,
        stated if texts_below(stated) else None,
        "metadata.annotations",
        at=None if stated else source.at,
    )
    notes = read_annotations(annotated, namespace, text_below(source.node, "spec", "ingressClassName"))
    spec = source.detached("spec")  # the fields of a skipped Ingress are not reported
    try:
        if text_below(source.node, "apiVersion").endswith("beta1"):
            raise _NotServed(source, "apiVersion", "Kubernetes has removed this version; use networking.k8s.io/v1")
        if notes.obstacle is not None:
            raise _NotServed(annotated, *notes.obstacle)
        _spec(spec, target, _Backends(configs, namespace, notes), notes)
    except _NotServed as error:
        reader, key, why = error.args
        if notes.protects or _is_overlapped(source, configs):
            reader.refuse(key, why, "change it, or remove the Ingress")
        else:
            name = text_below(source.node, "metadata", "name")[:80]
            reader.warn(key, f"the Ingress {name!r} is not served: {why}")
        return False
    spec.close()
    return True


def _is_overlapped(source: Reader, configs: ObjectIndex) -> bool:
    """Returns whether another Ingress in the files has one of this one's hosts, or a less specific one."""
    own = ingress_hosts(source.node)
    wider = {pattern for host in own for pattern in (host, wildcard_of(host), "")}
    return any(configs.ingress_hosts[host] > (host in own) for host in wider)


def _spec(spec: Reader, target: Writer, backends: _Backends, notes: Annotations) -> None:
    """Converts an Ingress's rules, default backend, TLS and options. Raises _NotServed if they cannot work."""
    check_class(spec, "ingressClassName", spec.word("ingressClassName"), is_stated=notes.states_privacy)
    if notes.passthrough:
        _passthrough(spec, target, backends, notes)
        return
    rewrites = _rewrites(spec, notes)
    stated = spec.inner("defaultBackend")
    default = backends.of(stated) if stated else None
    rules: dict[tuple[object, ...], Node] = {}
    hosts: dict[str, None] = {}
    bare: dict[str, Reader] = {}
    for rule in spec.items("rules"):
        host, http = rule.word("host"), rule.inner("http")
        bare[host] = rule
        for entry in http.items("paths"):
            match, strip = _path(entry, notes, is_rewritten=rewrites)
            path, path_type = match.path, match.path_type
            row = {
                "host": native(host, rule.place("host")) if host else None,
                "path": native(path, entry.place("path")),
                "when": conditions_of(match),
            }
            fields = {**row, "pathType": path_type, **backends.of(entry.inner("backend")), "stripPrefix": strip or None}
            key = (host, path.rstrip("/") if path_type == PREFIX else path, path_type, match.when)
            if key in rules:
                entry.warn("path", "ignored: an earlier rule has the same host and path")
            rules.setdefault(key, native(fields, entry.at))
            hosts[host] = None
            entry.close()
        http.close()
        rule.close()
    for host, rule in bare.items():
        if host not in hosts and default is not None:
            hosts[host], rules[host, "", PREFIX] = None, native({"host": host or None, **default}, rule.at)
    tls = _tls(spec, list(hosts) or [""], notes)
    if not rules and default is None:
        raise _NotServed(spec, "rules", "it has neither paths nor a default backend")
    target.list("spec.rules", rules.values(), spec.place("rules"))
    put(target, "spec.defaultBackend", default, stated.at)
    put(target, "spec.tls", tls, spec.place("tls"))
    everywhere = all(entry.get("issuer") != NONE for entry in tls)
    if notes.https_only and not everywhere:
        raise _NotServed(spec, "tls", "it requires HTTPS, and a wildcard or a rule without a host has no TLS secret")
    if notes.https_only or notes.redirects is False or (notes.redirects and everywhere):
        target.switch("spec.redirectToHttps", on=notes.https_only or bool(notes.redirects), at=spec.at)
    put(target, "spec.middlewares", notes.effects.middlewares(), notes.at)
    for name, value in notes.options.items():
        put(target, f"spec.{name}", value, notes.at)


def _passthrough(spec: Reader, target: Writer, backends: _Backends, notes: Annotations) -> None:
    """Converts an Ingress with ssl-passthrough. As in nginx, the backend of each host gets its connections, and most
    annotations have no effect."""
    rules: dict[str, Node] = {}
    for rule in spec.items("rules"):
        host = rule.word("host")
        for entry in rule.inner("http").items("paths"):
            fields = {"host": host, **backends.of(entry.inner("backend")), "protocol": PASSTHROUGH}
            entry.take("pathType")
            if entry.word("path") not in ("", "/") or not host:
                raise _NotServed(entry, "path", "ssl-passthrough needs a host, and cannot see paths")
            rules.setdefault(host, native(fields, entry.at))
    spec.take("tls")
    target.list("spec.rules", rules.values(), spec.place("rules"))
    for name in (
        "allowFrom",
        "denyFrom",
        "private",
        "devicesFrom",
        "basicAuth",
        "forwardAuth",
    ):  # validation refuses the last two
        put(target, f"spec.{name}", notes.options.get(name), notes.at)
    put(target, "spec.timeout", LONG_TIMEOUT, notes.at)


def _stripping_idiom(path: str, rewrite: str) -> tuple[str, str, str] | None:
    """Returns the entry of `_STRIPPING` if the path and rewrite target only strip a literal prefix."""
    found = next((idiom for idiom in _STRIPPING if path.endswith(idiom[0]) and rewrite == idiom[1]), None)
    return None if found is None or _REGEX.search(path.removesuffix(found[0])) else found


def _rewrites(spec: Reader, notes: Annotations) -> bool:
    """Adds a step for a rewrite-target that does more than strip prefixes. Returns whether it did.

    All rules share the steps, so its expression has an alternative for each path. The others' groups are empty.
    """
    of_hosts: dict[str, set[str]] = {}
    for rule in items_below(spec.node, "rules"):
        own = (text_below(entry, "path") or "/" for entry in items_below(rule, "http", "paths"))
        of_hosts.setdefault(text_below(rule, "host"), set()).update(own)
    paths = sorted(
        {path for host_paths in of_hosts.values() for path in host_paths}, key=lambda path: (-len(path), path)
    )
    to = notes.rewrite
    if all(to in ("", path) or _stripping_idiom(path, to) or (to == "/" and not _REGEX.search(path)) for path in paths):
        return False
    if not re.fullmatch(r"(?=[/$])([^$?]|\$[1-9]){1,200}", to) or any(
        len(host_paths) != len(paths) for host_paths in of_hosts.values()
    ):
        why = "this rewrite-target must be a path without a query or variables, and all hosts need the same paths"
        raise _NotServed(spec, "rules", why)
    regex = f"^(?:{'|'.join(paths)}).*"
    if _count_groups(spec, "rules", regex) > patterns.GROUPS_MAX:
        raise _NotServed(spec, "rules", f"its paths have more than {patterns.GROUPS_MAX} groups together")
    numbers = [f"${n}" for path in paths for n in range(1, _count_groups(spec, "rules", path) + 1)]
    to = re.sub(r"\$[1-9]", lambda own: "".join(f"${{{n}}}" for n, ref in enumerate(numbers, 1) if ref == own[0]), to)
    notes.effects.add("rewrite", regex=regex, to=to)
    return True


def _count_groups(source: Reader, key: str, regex: str) -> int:
    """Returns the highest capture group number of a path's regular expression."""
    try:
        return max(patterns.parse(regex).groups.values())
    except ValueError as error:
        raise _NotServed(source, key, f"a path's regular expression cannot be used: {error}") from None


def _path(entry: Reader, notes: Annotations, *, is_rewritten: bool) -> tuple[Match, str]:
    """Converts a path to the match for its requests, and the prefix to strip."""
    path, stated = entry.word("path") or "/", entry.word("pathType")
    if stated not in ("", EXACT, PREFIX, "ImplementationSpecific"):
        entry.refuse("pathType", f"{stated[:40]!r} is not a path type", "use Prefix, Exact or ImplementationSpecific")
    path_type, strip = stated if stated in (EXACT, PREFIX) else STRING_PREFIX, ""
    if is_rewritten:
        path_type = STRING_PREFIX
    elif idiom := _stripping_idiom(path, notes.rewrite):
        strip, path_type = path.removesuffix(idiom[0]).rstrip("/"), idiom[2]
        path = f"{strip}/" if idiom[0] == "/(.*)" or not strip else strip
    elif notes.rewrite == "/" and path != "/":
        strip = path.rstrip("/")
        entry.warn("path", "rewrite-target: / removes this prefix here, and keeps the rest of the path")
    elif notes.regex and path.endswith((".*", "(.*)")):
        path, path_type = path.removesuffix("(.*)").removesuffix(".*"), STRING_PREFIX
    elif path_type == STRING_PREFIX and path.endswith("/*"):  # as Google's and Amazon's controllers read it
        path = path[:-1]
    if notes.protects and (notes.regex or notes.rewrite) and path.lower() != path.upper():
        what = f"with use-regex or rewrite-target, nginx also protects {path.swapcase()[:60]}; here case matters"
        entry.refuse("path", what, "remove that annotation, protect the whole host, or write a native Ingress")
    if _REGEX.search(path) and (notes.regex or notes.rewrite):
        _count_groups(entry, "path", path)
        return of_path_regex(f"^{path}"), ""
    if _REGEX.search(path) and path_type == STRING_PREFIX:
        raise _NotServed(entry, "path", "paths are regular expressions only with ingress-nginx's use-regex")
    return Match(None, path, PREFIX if (path, path_type) == ("/", STRING_PREFIX) else path_type), strip


def _tls(spec: Reader, hosts: list[str], notes: Annotations) -> list[dict[str, Any]]:
    """Returns the native TLS entries for the hosts. A host that gets none has the default issuer for its name."""
    secrets: dict[str, str] = {}
    for entry in spec.items("tls"):
        secret = entry.word("secretName")
        for host in [text_below(item) for item in words(entry, "hosts")] or [""]:
            secrets.setdefault(host, secret)
        entry.close()
    by_secret: dict[str | None, list[str]] = {}  # None: plain HTTP
    wildcards = []  # public ones, which have no default issuer
    for host in hosts:
        found = next((secrets[pattern] for pattern in (host, wildcard_of(host), "") if pattern in secrets), None)
        can_issue = bool(host) and (is_private(host) or not host.startswith("*."))
        wants_issued = notes.https_only if found is None else notes.issued or not found
        if host and not can_issue and notes.issued and found:
            what = f"{host[:80]} gets its certificate from the secret, which cert-manager does not write here"
            spec.warn("tls", what, "remove secretName to have it issued, and list the domain in acme.dns_domains")
        if host and not can_issue and notes.issued and wants_issued and not found:
            wildcards.append(host)
        elif not (can_issue and wants_issued):
            by_secret.setdefault(found or None, []).append(host)
    # The empty host cannot be listed, so it takes the entry without hosts, and issued hosts must be named.
    sources = {key: {"secret": key} if key else {"issuer": NONE} for key in by_secret}
    entries = [{"hosts": None if "" in names else names, **sources[key]} for key, names in by_secret.items()]
    entries += [{"hosts": wildcards, "issuer": ACME}] if wildcards else []
    listed = {host for names in (*by_secret.values(), wildcards) for host in names}
    if "" in listed and (issued := [host for host in hosts if host not in listed]):
        entries.append({"hosts": issued})
    return entries


class _Backends:
    def __init__(self, configs: ObjectIndex, namespace: str, notes: Annotations) -> None:
        self._configs, self._namespace, self._notes = configs, namespace, notes

    def of(self, source: Reader) -> dict[str, Any]:
        """Returns the native fields for a backend. The Service, if it is in the files, may declare its port's
        protocol."""
        service = source.inner("service")
        stated = service.inner("port")
        name, number, port_name = service.word("name"), integer(stated, "number"), stated.word("name")
        port = str(number) if number else port_name
        found = self._configs.objects.get(("Service", self._namespace, name))
        annotations = texts_below(found, "metadata", "annotations")
        speaks = annotations.get("traefik.ingress.kubernetes.io/service.serversscheme", "")
        source.translation.count(source.at, values=len(annotations) + len(items_below(found, "spec", "ports")))
        for declared in items_below(found, "spec", "ports"):
            if port in (text_below(declared, "port"), text_below(declared, "name")):
                speaks = text_below(declared, "appProtocol").lower() or speaks
        if guard := next((key for key in annotations if key.endswith(("/backend-config", "konghq.com/plugins"))), ""):
            service.refuse("name", f"the Service has the annotation {guard[:80]}: {UNPROTECTED}", PROTECT)
        protocol = self._notes.protocol or (H2C if speaks in _H2C else HTTPS if speaks == HTTPS else None)
        if protocol == HTTPS:
            self._notes.options["backendTls"] = {"insecureSkipVerify": True}  # as nginx
        elif any(key.endswith("/app-protocols") for key in annotations):
            service.warn("port", "the Service seems to expect TLS, but gets plain HTTP", "set appProtocol: https")
        source.close()
        return {
            "service": native(name, service.place("name")),
            "port": number or port_name or None,
            "protocol": protocol,
        }
