"""Converts Kubernetes' Ingress.

An Ingress whose routes could not work is skipped with a warning, so that the rest of the application still runs. It is
refused instead if it protects those routes, or if another Ingress would get their requests.
"""

from __future__ import annotations

import re
from typing import Any, Final

from cloudless.manifest.foreign.compose.values import native, put
from cloudless.manifest.foreign.ingress_annotations import (
    PROTECT,
    UNPROTECTED,
    Annotations,
    check_class,
    read_annotations,
)
from cloudless.manifest.foreign.kubernetes.objects import ObjectIndex, ingress_hosts
from cloudless.manifest.foreign.kubernetes_values import below, integer, items_below, text_below, texts_below, words
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.resources.ingress.hosts import is_private, wildcard_of
from cloudless.resources.ingress.model import EXACT, H2C, NONE, PREFIX, STRING_PREFIX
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
    """The arguments are a Reader, its key, and why the routes cannot work."""


def ingress(source: Reader, target: Writer, configs: ObjectIndex, namespace: str) -> bool:
    target.text("kind", "Ingress", source.at)
    stated = below(source.node, "metadata", "annotations")
    annotated = Reader(
        source.translation,
        stated if texts_below(stated) else None,
        "metadata.annotations",
        at=None if stated else source.at,
    )
    notes = read_annotations(annotated, namespace)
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
    """Whether another Ingress in the files has one of its hosts, or a less specific one."""
    own = ingress_hosts(source.node)
    wider = {each for host in own for each in (host, wildcard_of(host), "")}
    return any(configs.ingress_hosts[host] > (host in own) for host in wider)


def _spec(spec: Reader, target: Writer, backends: _Backends, notes: Annotations) -> None:
    check_class(spec, "ingressClassName", spec.word("ingressClassName"))
    stated = spec.inner("defaultBackend")
    default = backends.of(stated) if stated else None
    rules: dict[tuple[str, str, str], Node] = {}
    hosts: dict[str, None] = {}
    bare: dict[str, Reader] = {}
    for rule in spec.items("rules"):
        host, http = rule.word("host"), rule.inner("http")
        bare[host] = rule
        for entry in http.items("paths"):
            path, path_type, strip = _path(entry, notes)
            row = {
                "host": native(host, rule.place("host")) if host else None,
                "path": native(path, entry.place("path")),
            }
            fields = {**row, "pathType": path_type, **backends.of(entry.inner("backend")), "stripPrefix": strip or None}
            key = (host, path.rstrip("/") if path_type == PREFIX else path, path_type)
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
    for name, value in notes.options.items():
        put(target, f"spec.{name}", value, notes.at)


def _path(entry: Reader, notes: Annotations) -> tuple[str, str, str]:
    """The path, its type, and the prefix to strip."""
    path, stated = entry.word("path") or "/", entry.word("pathType")
    if stated not in ("", EXACT, PREFIX, "ImplementationSpecific"):
        entry.refuse("pathType", f"{stated[:40]!r} is not a path type", "use Prefix, Exact or ImplementationSpecific")
    path_type, strip = stated if stated in (EXACT, PREFIX) else STRING_PREFIX, ""
    idiom = next((each for each in _STRIPPING if path.endswith(each[0]) and notes.rewrite == each[1]), None)
    if idiom is not None:
        strip, path_type = path.removesuffix(idiom[0]).rstrip("/"), idiom[2]
        path = f"{strip}/" if idiom[0] == "/(.*)" or not strip else strip
    elif notes.rewrite == "/" and path != "/":
        strip = path.rstrip("/")
        entry.warn("path", "rewrite-target: / removes this prefix here, and keeps the rest of the path")
    elif notes.rewrite not in ("", path):
        raise _NotServed(entry, "path", "rewrite-target can only remove a prefix, as /app(/|$)(.*) with /$2 does")
    elif notes.regex and path.endswith((".*", "(.*)")):
        path, path_type = path.removesuffix("(.*)").removesuffix(".*"), STRING_PREFIX
    elif path_type == STRING_PREFIX and path.endswith("/*"):  # as Google's and Amazon's controllers read it
        path = path[:-1]
    if _REGEX.search(path) and (notes.regex or notes.rewrite or path_type == STRING_PREFIX):
        raise _NotServed(entry, "path", "paths cannot be regular expressions")
    if notes.protects and (notes.regex or notes.rewrite) and path.lower() != path.upper():
        what = f"with use-regex or rewrite-target, nginx also protects {path.swapcase()[:60]}; here case matters"
        entry.refuse("path", what, "remove that annotation, protect the whole host, or write a native Ingress")
    return path, PREFIX if (path, path_type) == ("/", STRING_PREFIX) else path_type, strip


def _tls(spec: Reader, hosts: list[str], notes: Annotations) -> list[dict[str, Any]]:
    """The native entries. A host that gets none has the default issuer for its name."""
    secrets: dict[str, str] = {}
    for entry in spec.items("tls"):
        secret = entry.word("secretName")
        for host in [text_below(each) for each in words(entry, "hosts")] or [""]:
            secrets.setdefault(host, secret)
        entry.close()
    by_secret: dict[str | None, list[str]] = {}  # None: plain HTTP
    for host in hosts:
        found = next((secrets[each] for each in (host, wildcard_of(host), "") if each in secrets), None)
        can_issue = bool(host) and (is_private(host) or not host.startswith("*."))
        wants_issued = notes.https_only if found is None else notes.issued or not found
        if not (can_issue and wants_issued):
            by_secret.setdefault(found or None, []).append(host)
    # The empty host cannot be listed, so it takes the entry without hosts, and issued hosts must be named.
    sources = {key: {"secret": key} if key else {"issuer": NONE} for key in by_secret}
    entries = [{"hosts": None if "" in names else names, **sources[key]} for key, names in by_secret.items()]
    listed = {host for names in by_secret.values() for host in names}
    if "" in listed and (issued := [host for host in hosts if host not in listed]):
        entries.append({"hosts": issued})
    return entries


class _Backends:
    def __init__(self, configs: ObjectIndex, namespace: str, notes: Annotations) -> None:
        self._configs, self._namespace, self._notes = configs, namespace, notes

    def of(self, source: Reader) -> dict[str, Any]:
        """The native fields for a backend. The Service, if it is in the files, may declare its port's protocol."""
        service = source.inner("service")
        stated = service.inner("port")
        name, number, port_name = service.word("name"), integer(stated, "number"), stated.word("name")
        port = str(number) if number else port_name
        found = self._configs.objects.get(("Service", self._namespace, name))
        annotations = texts_below(found, "metadata", "annotations")
        speaks = annotations.get("traefik.ingress.kubernetes.io/service.serversscheme", "")
        source.translation.count(source.at, values=len(annotations) + len(items_below(found, "spec", "ports")))
        for each in items_below(found, "spec", "ports"):
            if port in (text_below(each, "port"), text_below(each, "name")):
                speaks = text_below(each, "appProtocol").lower() or speaks
        if guard := next((key for key in annotations if key.endswith(("/backend-config", "konghq.com/plugins"))), ""):
            service.refuse("name", f"the Service has the annotation {guard[:80]}: {UNPROTECTED}", PROTECT)
        if speaks == "https" or any(key.endswith("/app-protocols") for key in annotations):
            service.warn("port", "the Service seems to expect TLS, but the proxy speaks plain HTTP to replicas")
        source.close()
        protocol = self._notes.protocol or (H2C if speaks in _H2C else None)
        return {
            "service": native(name, service.place("name")),
            "port": number or port_name or None,
            "protocol": protocol,
        }
