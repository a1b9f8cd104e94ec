"""Defines the value types of settings: their placeholders in help text and their validation. Pure.

A check raises ValueError with the problem and the expected form, before the program has created or opened anything.
"""

import ipaddress
import math
import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, Final

from cloudless.core.model import DeviceClass
from cloudless.core.rules.validation import validate_labels
from cloudless.core.syntax import hours
from cloudless.core.syntax.host_names import parse_network
from cloudless.core.syntax.labels import RESTRICTED, is_dns_label
from cloudless.discovery.choice import METHODS
from cloudless.identity.spiffe import COORDINATOR, is_name, is_trust_domain

_PORT_MAX: Final = 65535
_LINK_NAME_MAX: Final = 15  # IFNAMSIZ without the final zero
_CONTAINERD_NAMESPACE_MAX: Final = 76
_SUBNET_PREFIXES: Final = range(8, 30)
_RUNTIMES: Final = ("containerd", "process", "wasm")

_HOST = re.compile(r"[A-Za-z0-9_](?:[A-Za-z0-9_-]*[A-Za-z0-9_])?(?:\.[A-Za-z0-9_](?:[A-Za-z0-9_-]*[A-Za-z0-9_])?)*\.?")
_HTTPS_URL = re.compile(r"https://[^\s/@?#]+(/\S*)?")
_LINK = re.compile(r"[A-Za-z0-9._-]+")
_CONTAINERD_NAME = re.compile(r"[A-Za-z0-9]+(?:[._-][A-Za-z0-9]+)*")


@dataclass(frozen=True, slots=True)
class Kind:
    metavar: str
    check: Callable[[Any], None]


def _accept(value: object) -> None:
    """Accepts any value."""


def _require(good: bool, value: object, rule: str) -> None:
    if not good:
        raise ValueError(f"{str(value)[:200]!r} is not {rule}")


def _is_ip(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return True


def _is_host(text: str) -> bool:
    return _HOST.fullmatch(text) is not None or _is_ip(text)


def _is_host_port(text: str, *, lowest: int) -> bool:
    host, _, port = text.rpartition(":")
    bare = host.removeprefix("[").removesuffix("]")
    if not ((_is_host(host) and ":" not in host) or (host == f"[{bare}]" and _is_ip(bare))):
        return False
    return port.isascii() and port.isdigit() and len(port) <= 5 and lowest <= int(port) <= _PORT_MAX


def _subnet(text: str) -> None:
    """Raises ValueError unless the text is an IPv4 network from /8 to /29."""
    network = ipaddress.IPv4Network(text)
    _require(network.prefixlen in _SUBNET_PREFIXES, text, f"between /{_SUBNET_PREFIXES[0]} and /{_SUBNET_PREFIXES[-1]}")


def _labels(labels: Mapping[str, str]) -> None:
    """Raises ValueError for labels that are invalid, or that only administrators may set."""
    for violation in validate_labels(labels, "labels"):
        raise ValueError(f"{violation.message} ({violation.remedy})" if violation.remedy else violation.message)
    for key in labels:
        _require(not key.startswith(RESTRICTED), key, "a label that a device may set: only administrators can set it")


def _check_mirrors(mirrors: Mapping[str, str]) -> None:
    """Raises ValueError unless each key is a registry or `*`, with at least one valid mirror host."""
    for registry, hosts in mirrors.items():
        _require(registry == "*" or _is_registry(registry), registry, "a registry, such as docker.io, or *")
        _require(bool(hosts.split()), registry, "followed by its mirrors")
        for host in hosts.split():
            _require(_is_registry(host), host, "a mirror's host or host:port")


def _is_registry(text: str) -> bool:
    return (_is_host(text) and ":" not in text) or _is_host_port(text, lowest=1)


def _s3_endpoint(text: str) -> None:
    """Validates an S3 endpoint URL. Its error does not repeat the text, which may hold a password."""
    if text and not re.fullmatch(r"https?://[A-Za-z0-9._:\[\]-]+(/[^?#@\s]*)?", text):
        raise ValueError("use an http or https URL without credentials, for example https://s3.example.com:9000")


def _key_source(text: str) -> None:
    """Validates a master key source. Its errors do not repeat the text, which may be a key."""
    kind, _, place = text.partition(":")
    if kind in ("env", "passphrase-env"):
        if not re.fullmatch(r"[A-Za-z_][A-Za-z0-9_]{0,62}", place):
            raise ValueError(f"{kind}: must be followed by the name of a variable")
    elif text and not (kind in ("file", "passphrase-file", "command") and place.strip() and "\0" not in place):
        raise ValueError("use file:PATH, env:NAME, passphrase-file:PATH, passphrase-env:NAME or command:PROGRAM")
    if kind == "command":
        shlex.split(place)


def _is_origin(text: str) -> bool:
    """Returns whether the text is `http://` or `https://` with a host and an explicit port."""
    scheme, _, address = text.partition("://")
    return scheme in ("http", "https") and _is_host_port(address.removesuffix("/"), lowest=1)


def _check_push_url(text: str) -> None:
    """Raises ValueError unless the text is an HTTP or HTTPS URL without user, password or query."""
    if "@" in text or "?" in text:  # not quoted: it may hold a password
        raise ValueError("the URL must have no user, password or query; put credentials into the headers file")
    scheme, _, rest = text.partition("://")
    address = rest.partition("/")[0]
    has_host = _is_host_port(address, lowest=1) or _is_host_port(f"{address}:1", lowest=1)
    good = scheme in ("http", "https") and has_host and re.fullmatch(r"[!-~]{1,2048}", text) is not None
    _require(good, text, "an http or https URL, for example http://192.0.2.10:3100")


def _is_advertised(text: str) -> bool:
    """Returns whether the text is a host, or a host with a port that may be 0."""
    return _is_host_port(text, lowest=0) or _is_host(text.removeprefix("[").removesuffix("]"))


def _is_link_name(text: str) -> bool:
    return _LINK.fullmatch(text) is not None and text not in (".", "..")


def _rule(metavar: str, is_valid: Callable[[Any], object], rule: str) -> Kind:
    """Returns a kind that accepts the values for which `is_valid` holds. Errors quote `rule`."""
    return Kind(metavar, lambda value: _require(bool(is_valid(value)), value, rule))


def _optional(kind: Kind) -> Kind:
    """Returns a copy of the value type that also accepts empty text."""
    return Kind(kind.metavar, lambda text: kind.check(text) if text else None)


def _list_of(check: Callable[[str], object]) -> Kind:
    """Returns the kind of a list setting whose items must each pass the check."""

    def check_each(items: tuple[str, ...]) -> None:
        for item in items:
            check(item)

    return Kind("LIST", check_each)


def _each(is_valid: Callable[[str], object], rule: str) -> Kind:
    """Returns a list kind whose items must satisfy `is_valid`. Errors quote `rule`."""
    return _list_of(_rule("", is_valid, rule).check)


def at_least(lowest: int) -> Kind:
    """Returns the kind of a number setting that must be at least `lowest`."""
    return _rule("NUMBER", lambda value: value >= lowest, f"{lowest} or more")


def between(lowest: int, highest: int) -> Kind:
    """Returns the kind of a number setting within these inclusive bounds."""
    return _rule("NUMBER", lambda value: lowest <= value <= highest, f"between {lowest} and {highest}")


def one_of(*words: str) -> Kind:
    """Returns a kind that accepts one of these words. Help text omits the empty one."""
    shown = [word for word in words if word]
    return Kind("|".join(shown), lambda text: _require(text in words, text, f"one of {', '.join(shown)}"))


ANYTHING: Final = Kind("TEXT", _accept)
TEXTS: Final = Kind("LIST", _accept)
NUMBER: Final = at_least(0)
SWITCH: Final = Kind("true|false", _accept)
WEIGHT: Final = _rule("NUMBER", lambda value: math.isfinite(value) and value >= 0, "a number of 0 or more")
SHARE: Final = between(0, 1)
PERCENT: Final = Kind("PERCENT", between(0, 100).check)
HOURS: Final = _list_of(hours.parse)
NAMESPACES: Final = _each(is_dns_label, "a namespace: at most 63 lower-case letters, digits and dashes")
DURATION: Final = Kind("DURATION", lambda ms: _require(ms > 0, f"{ms}ms", "longer than 0"))
DURATION_OR_NONE: Final = Kind("DURATION", _accept)
SIZE: Final = _rule("SIZE", lambda size: size > 0, "more than 0 bytes")
HEADER_SIZE: Final = _rule("SIZE", lambda size: 2**14 <= size <= 2**20, "between 16Ki and 1Mi")
SIZE_OR_NONE: Final = Kind("SIZE", _accept)
CPUS: Final = Kind("CPUS", _accept)
FILE: Final = Kind("FILE", _accept)
KEY_SOURCE: Final = Kind("SOURCE", _key_source)
S3_ENDPOINT: Final = Kind("URL", _s3_endpoint)
FOLDER: Final = Kind("DIR", _accept)
LISTENER: Final = _rule("HOST:PORT", partial(_is_host_port, lowest=0), "HOST:PORT, for example 0.0.0.0:8443")
OPTIONAL_LISTENER: Final = _optional(LISTENER)
OPTIONAL_ORIGIN: Final = _optional(
    _rule("URL", _is_origin, "http://HOST:PORT or https://HOST:PORT, for example http://127.0.0.1:4317")
)
OPTIONAL_PUSH_URL: Final = _optional(Kind("URL", _check_push_url))
OPTIONAL_HTTPS_URL: Final = _optional(
    _rule("URL", _HTTPS_URL.fullmatch, "an https URL, for example https://ca.example.org/directory")
)
DOMAINS: Final = _each(lambda name: _is_host(name) and not _is_ip(name), "a DNS name, for example office.example.org")
DIALLED: Final = _each(partial(_is_host_port, lowest=1), "HOST:PORT, for example 192.0.2.10:8443")
ADVERTISED: Final = _each(_is_advertised, "HOST:PORT or HOST")
NETWORKS: Final = _each(parse_network, "an address or a network, such as 192.0.2.0/24")
OPTIONAL_ADVERTISED: Final = _optional(_rule("HOST:PORT", _is_advertised, "HOST:PORT or HOST"))
CERTIFICATE_NAMES: Final = _each(lambda name: _is_host(name.removeprefix("*.")), "a DNS name or an IP address")
IP_ADDRESS: Final = _rule("ADDRESS", _is_ip, "an IP address")
OPTIONAL_TRUST_DOMAIN: Final = _optional(
    _rule("NAME", is_trust_domain, "a trust domain: lower-case DNS labels, at most 200 characters")
)
COORDINATOR_ID: Final = _rule(
    "NAME", partial(is_name, COORDINATOR), "a name: at most 63 letters, digits, dots, dashes and underscores"
)
OPTIONAL_NODE_NAME: Final = _optional(
    _rule("NAME", is_dns_label, "a node name: at most 63 lower-case letters, digits and dashes")
)
DEVICE_CLASS: Final = one_of("", *DeviceClass)
LABELS: Final = Kind("LIST", _labels)
MIRRORS: Final = Kind("LIST", _check_mirrors)
INSECURE_HOSTS: Final = _each(
    lambda text: _is_registry(re.sub("^https?://", "", text)), "host:port or http://host:port"
)
RUNTIMES: Final = _each(lambda name: name in _RUNTIMES, f"a runtime: {', '.join(_RUNTIMES)}")
DISCOVERY_METHODS: Final = _each(lambda name: name in METHODS, f"a method: {', '.join(METHODS)}")
LINK_NAME: Final = _rule(
    "NAME",
    lambda text: _is_link_name(text) and len(text) <= _LINK_NAME_MAX,
    f"an interface name: at most {_LINK_NAME_MAX} letters, digits, '.', '_', '-'",
)
SUBNET: Final = Kind("SUBNET", _subnet)
SUBNETS: Final = _list_of(_subnet)
OPTIONAL_SUBNET: Final = _optional(SUBNET)
CGROUP: Final = _rule(
    "NAME", lambda text: all(map(_is_link_name, text.split("/"))), "a cgroup name: letters, digits, '.', '_', '-'"
)
CONTAINERD_NAMESPACE: Final = _rule(
    "NAME",
    lambda text: _CONTAINERD_NAME.fullmatch(text) and len(text) <= _CONTAINERD_NAMESPACE_MAX,
    "a containerd namespace: letters and digits, with single '.', '_', '-' between them",
)
