"""Applies one directive of Caddy to a router. Anything not known to be harmless is refused."""

from __future__ import annotations

import base64
import contextlib
import re
from collections.abc import Mapping
from typing import Final

from cloudless.manifest.foreign.compose.proxy_labels.caddy_labels import Directive
from cloudless.manifest.foreign.compose.proxy_labels.routers import Labelled, Router
from cloudless.manifest.foreign.reading import REMOVE_UNLESS_NEEDED, Translation
from cloudless.manifest.foreign.route_effects import Effects, number, stated
from cloudless.resources.ingress.model import HTTP, HTTPS

_OWN_UPSTREAM: Final = re.compile(r"\{\{\s*upstreams(?:\s+(https?|h2c))?(?:\s+([0-9]+))?\s*\}\}")
_UPSTREAM: Final = re.compile(r"(?:(https?|h2c)://)?([\w.-]+)(?::([0-9]+))?")
_PLACEHOLDER: Final = re.compile(r"\{[\w.$>-]+\}|\{\{")
_TUNING: Final = re.compile(
    r"lb_.*|health_.*|.*_(timeout|buffers?|duration|interval)|max_fails|trusted_proxies|keepalive.*|versions"
)
_SENT_ANYWAY: Final = re.compile(
    r"(host|x-forwarded-host) \{(http\.request\.)?host(port)?\}|x-(real-ip|forwarded-(for|proto|port)) \{.*\}"
)
_URL: Final = r"^(https?)://([^/:]*)[^/]*(([^?]*)\??(.*))"
_URL_PARTS: Final = {"{scheme}": "${1}", "{host}": "${2}", "{uri}": "${3}", "{path}": "${4}", "{query}": "${5}"}
_STATUSES: Final = {"permanent": "301", "temporary": "302"}
_SIZE: Final = re.compile(r"([0-9]{1,15})(?:([kmgt])(i?))?b?")


def apply(directive: Directive, words: list[str], effects: Effects) -> None:
    """Adds the effect of a directive that passes the request on. `words` follow its matcher. Raises Refused."""
    block = directive.block
    match directive.name, words:
        case (("header" | "request_header"), _):
            kind = "responseHeaders" if directive.name == "header" else "requestHeaders"
            lines = [words, *([option.name, *option.words] for option in block if option.name != "defer")]
            _headers(directive, kind, [line for line in lines if line], effects)
        case "encode", _:
            effects.add("compress")
        case "request_body", [] if [option.name for option in block] == ["max_size"]:
            if (size := _SIZE.fullmatch("".join(block[0].words).lower())) is None:
                raise directive.refusal()
            effects.limit_body(int(size[1]) * (1024 if size[3] else 1000) ** " kmgt".index(size[2] or " "))
        case (("basic_auth" | "basicauth"), [] | ["bcrypt", *_]):
            users = [f"{user.name}:{_hash(''.join(user.words))}" for user in block]
            effects.ask_password(users, "".join(words[1:]) or "restricted")
        case "forward_auth", [upstream]:
            _forward_auth(directive, upstream, effects)
        case "uri", ["strip_prefix", prefix]:
            effects.add("rewrite", stripPrefixes=["/" + prefix.removeprefix("/")])
        case "uri", ["strip_suffix", suffix]:
            effects.add("rewrite", regex=f"{re.escape(suffix)}$")
        case "uri", ["path_regexp", regex, to]:
            effects.add("rewrite", regex=regex, to=to)
        case "rewrite", [to] if found := re.fullmatch(r"(/[^{?]*)(\{uri\}|\{path\})?", to):
            effects.add("rewrite", **{"addPrefix" if found[2] else "to": found[1]})
        case _:
            raise directive.refusal()


def _hash(text: str) -> str:
    """Returns a password hash, decoded if it is in Base64, as older versions of Caddy want it."""
    with contextlib.suppress(ValueError):
        return base64.b64decode(text, validate=True).decode()
    return text


def _headers(directive: Directive, kind: str, lines: list[list[str]], effects: Effects) -> None:
    """Adds the header changes of a Caddy directive to the effects, or refuses them."""
    values, added = {}, {}
    for name, *rest in lines:
        if kind == "requestHeaders" and _SENT_ANYWAY.fullmatch(" ".join([name, *rest]).lower()):
            continue
        if len(rest) > 1 or name.startswith("?") or _PLACEHOLDER.search("".join(rest)):
            raise directive.refusal()
        if name.startswith("+"):
            added[name[1:]] = "".join(rest)
        else:
            values[name.lstrip("->").removesuffix(":")] = "" if name.startswith("-") else "".join(rest)
    effects.set_headers(kind, values)
    if added:
        effects.add(kind, add=added)


def _forward_auth(directive: Directive, upstream: str, effects: Effects) -> None:
    """Adds a Caddy `forward_auth` to the effects as a checker, and refuses unsupported options."""
    uri, copied = "", []
    for option in directive.block:
        if option.name == "uri" and not _PLACEHOLDER.search("".join(option.words)):
            uri = "".join(option.words)
        elif option.name == "copy_headers":
            copied += [*option.words, *(header.name for header in option.block)]
        elif not (_TUNING.fullmatch(option.name) or _SENT_ANYWAY.fullmatch(" ".join(option.words).lower())):
            raise option.refusal()
    if not uri.startswith("/") or (found := _upstream(directive, upstream)) is None:
        raise directive.refusal()
    effects.ask_checker(url="{}://{}:{}".format(*found) + uri, style="caddy", responseHeaders=copied)


def _upstream(directive: Directive, text: str) -> tuple[str, str, str] | None:
    """Returns the scheme, host and port of an upstream, or None if it cannot be parsed."""
    if own := _OWN_UPSTREAM.fullmatch(text):
        scheme, host, port = own[1], directive.owner, own[2]
    elif other := _UPSTREAM.fullmatch(text):
        scheme, host, port = other[1], other[2], other[3]
    else:
        return None
    return scheme or (HTTPS if port == "443" else HTTP), host.lower(), port or ("443" if scheme == HTTPS else "80")


def redirect(directive: Directive, words: list[str], router: Router) -> None:
    """Adds Caddy's `redir` to the router's effects, by default with 302; refuses unknown placeholders."""
    if len(words) not in (1, 2) or any(part not in _URL_PARTS for part in _PLACEHOLDER.findall(words[0])):
        raise directive.refusal()
    to, status = _PLACEHOLDER.sub(lambda found: _URL_PARTS[found[0]], words[0].replace("$", "$$")), "".join(words[1:])
    router.effects.add("redirect", regex=_URL, to=to, status=number(_STATUSES.get(status, status), 302))


def reverse_proxy(
    translation: Translation, directive: Directive, words: list[str], router: Router, services: Mapping[str, Labelled]
) -> None:
    """Sets the router's service, port, protocol and options from Caddy's `reverse_proxy`."""
    words = [*words, *(word for line in directive.block if line.name == "to" for word in line.words)]
    found = _upstream(directive, words[0]) if len(words) == 1 else None
    router.service = next((name for name, service in services.items() if found and found[1] in service.names), "")
    if found is None or not router.service:
        router.obstacle = "Caddy's reverse_proxy must name one service of the project, as {{upstreams 80}} does"
        return
    router.protocol = found[0]
    router.set_port(found[2])
    effects = router.effects
    for option in (inner for line in directive.block for inner in (line.block if line.name == "transport" else [line])):
        match option.name, option.words:
            case (("header_up" | "header_down"), [_, *_]):
                kind = "requestHeaders" if option.name == "header_up" else "responseHeaders"
                _headers(option, kind, [option.words], effects)
            case "lb_policy", ["cookie", *rest]:
                effects.options["stickyCookie"] = {"name": rest[0] if rest else "lb"}
            case (("tls" | "tls_insecure_skip_verify" | "tls_server_name"), _):
                tls = stated(serverName="".join(option.words), insecureSkipVerify="insecure" in option.name)
                router.protocol, effects.options["backendTls"] = HTTPS, effects.options.get("backendTls", {}) | tls
            case name, _ if _TUNING.fullmatch(name):
                translation.warn(
                    option.at, "", f"ignored: the routes are served without Caddy's {name[:60]}", REMOVE_UNLESS_NEEDED
                )
            case name, _ if name != "to":
                raise option.refusal()
    if any(line.name == "transport" and line.words != ["http"] for line in directive.block):
        router.obstacle = "only Caddy's transport http is supported"
