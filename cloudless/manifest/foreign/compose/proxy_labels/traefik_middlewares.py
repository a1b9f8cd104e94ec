"""Reads the middlewares of a Traefik router. Anything not known to be harmless is refused."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final

from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.proxy_labels.routers import Settings
from cloudless.manifest.foreign.reading import REMOVE_UNLESS_NEEDED, Translation
from cloudless.manifest.foreign.route_effects import PROTECT, UNPROTECTED, Effects, Refused, listed, number, seconds

USES_MAX: Final = 64  # per router, including chains
_NEEDLESS: Final = re.compile(
    r"headers\.(addvaryheader|ssltemporaryredirect|sslproxyheaders\..*|hostsproxyheaders)|buffering\.mem.*"
    r"|forwardauth\.(trustforwardheader|preservelocationheader|max(response)?bodysize|headerfield)|stripprefix\.forceslash"
)
_HARMLESS: Final = re.compile(
    r"(compress|retry|errors|circuitbreaker|contenttype)(\..*)?|buffering\.(retryexpression|maxresponsebodybytes)"
    r"|ip(allow|white)list\.rejectstatuscode|headers\.(sslhost|sslforcehost|isdevelopment)"
    r"|(ratelimit|inflightreq)\.(sourcecriterion\.ipstrategy|redis).*"
)
_REMEDIES: Final = {
    "ipstrategy": "remove it, and list the proxies in front in the agent's setting ingress.trusted_proxies",
    "usersfile": "put the file's lines into basicauth.users, separated by commas",
}
_SWITCHED_HEADERS: Final = {
    "framedeny": ("X-Frame-Options", "DENY"),
    "contenttypenosniff": ("X-Content-Type-Options", "nosniff"),
    "browserxssfilter": ("X-XSS-Protection", "1; mode=block"),
}
_VALUED_HEADERS: Final = {
    "customframeoptionsvalue": "X-Frame-Options",
    "custombrowserxssvalue": "X-XSS-Protection",
    "contentsecuritypolicy": "Content-Security-Policy",
    "contentsecuritypolicyreportonly": "Content-Security-Policy-Report-Only",
    "referrerpolicy": "Referrer-Policy",
    "permissionspolicy": "Permissions-Policy",
    "featurepolicy": "Feature-Policy",
    "publickey": "Public-Key-Pins",
}


class Options:
    """Reads the settings below a prefix. Reading one removes it from `left`."""

    def __init__(self, left: Settings, prefix: str) -> None:
        self.left, self.prefix = left, prefix

    def text(self, key: str) -> str:
        return self.left.pop(f"{self.prefix}.{key}".removesuffix("."), ("",))[0]

    def needed(self, key: str) -> str:
        """Takes a required option's text, or raises Refused if it is missing."""
        if f"{self.prefix}.{key}" not in self.left:
            raise Refused(f"the middleware has no {key}", f"set {self.prefix}.{key}")
        return self.text(key)

    def is_on(self, key: str) -> bool:
        """Returns a boolean option's value, False if it is unset, and raises Refused for other text."""
        if (text := self.text(key).lower()) not in ("true", "t", "1", "false", "f", "0", ""):
            raise Refused(f"{key} is {text[:40]!r}", "write true or false")
        return text in ("true", "t", "1")

    def entries(self, key: str) -> dict[str, str]:
        """Removes the options below a key, and returns their values by the rest of their names."""
        start = f"{self.prefix}.{key}."
        return {name.removeprefix(start): self.left.pop(name)[0] for name in list(self.left) if name.startswith(start)}


def own_name(reference: str) -> str:
    """Returns a middleware's or service's name in lower case, without the suffix `@docker` or `@swarm`."""
    return reference.lower().removesuffix("@docker").removesuffix("@swarm")


def effects_of(translation: Translation, names: str, at: At, defined: Mapping[str, Settings]) -> Effects:
    """Resolves a router's middlewares, including chains, and returns their combined effects."""
    effects, waiting = Effects(), list(listed(names))
    for _ in range(USES_MAX):
        if not waiting:
            break
        name = waiting.pop(0)
        if not (left := dict(defined.get(own_name(name), {}))):
            effects.steps.append({"use": own_name(name)})  # the coordinators look for it in the other projects
            continue
        effects.names += (own_name(name),)
        if not effects.users_from and "basicauth.users" in left:
            effects.users_from = own_name(name)
        if len(kinds := sorted({key.partition(".")[0] for key in left})) > 1:
            what = f"Traefik refuses the middleware {name[:60]!r}: it is both {kinds[0][:40]} and {kinds[1][:40]}"
            translation.report(at, "", what, "give each its own name, and list both")
        translation.count(at, *(value for value, _ in left.values()), values=len(left))
        waiting[:0] = listed(Options(left, "chain").text("middlewares"))
        _apply(translation, left, effects)
    if waiting:
        translation.report(at, "", f"the router has more than {USES_MAX} middlewares", "check its chains for a cycle")
    return effects


def _apply(translation: Translation, left: Settings, effects: Effects) -> None:
    """Adds one middleware's settings to the effects, and reports those that are not supported."""
    for kind, at in {key.partition(".")[0]: at for key, (_, at) in reversed(left.items())}.items():
        try:
            if kind in _KINDS:
                _KINDS[kind](Options(left, kind), effects)
        except Refused as error:
            translation.report(at, "", *error.args)
            return
    for key, (value, at) in left.items():
        if _HARMLESS.fullmatch(key):
            translation.warn(at, "", f"ignored: the routes are served without {key[:80]}", REMOVE_UNLESS_NEEDED)
        elif key.startswith("grpcweb."):
            effects.obstacle = "grpcweb is not supported"
        elif not _NEEDLESS.fullmatch(key) and (key, value) != ("forwardauth.forwardbody", "false"):
            remedy = next((text for word, text in _REMEDIES.items() if word in key), PROTECT)
            translation.report(at, "", f"{key[:80]}: {UNPROTECTED}", remedy)


def _basic_auth(options: Options, effects: Effects) -> None:
    """Adds Traefik's `basicauth` to the effects, with its header options; refuses `usersfile`."""
    if "basicauth.usersfile" in options.left:
        raise Refused(f"basicauth.usersfile: {UNPROTECTED}", _REMEDIES["usersfile"])
    users = listed(options.needed("users"))
    effects.ask_password(users, options.text("realm") or "traefik")
    if len(users) == 1 and (header := options.text("headerfield")):
        effects.set_headers("requestHeaders", {header: users[0].partition(":")[0]})
    if options.is_on("removeheader"):
        effects.set_headers("requestHeaders", {"Authorization": ""})


def _forward_auth(options: Options, effects: Effects) -> None:
    """Adds Traefik's `forwardauth` to the effects as a checker; a header regex must be a prefix."""
    copied = listed(options.text("authresponseheaders"))
    if regex := options.text("authresponseheadersregex"):
        if (start := re.fullmatch(r"(?:\(\?i\))?\^([A-Za-z0-9-]+)(\.\*\$?)?", regex)) is None:
            raise Refused(f"authResponseHeadersRegex: {UNPROTECTED}", "write the start of the names, as in ^X-Auth-")
        copied += (f"{start[1]}*",)
    effects.ask_checker(
        url=options.needed("address"),
        responseHeaders=copied,
        requestHeaders=listed(options.text("authrequestheaders")),
        cookies=listed(options.text("addauthcookiestoresponse")),
        method=options.is_on("preserverequestmethod") and "preserve",
        insecureSkipVerify=options.is_on("tls.insecureskipverify"),
        signInUrl=options.text("authsigninurl"),
    )


def _headers(options: Options, effects: Effects) -> None:
    """Adds Traefik's `headers` to the effects: HTTPS redirect, CORS, custom, security and HSTS headers."""
    effects.redirects |= options.is_on("sslredirect")
    cors = {
        "allowOrigins": listed(
            options.text("accesscontrolalloworiginlist") or options.text("accesscontrolalloworigin")
        ),
        "allowOriginRegexes": listed(options.text("accesscontrolalloworiginlistregex")),
        "allowMethods": listed(options.text("accesscontrolallowmethods")),
        "allowHeaders": listed(options.text("accesscontrolallowheaders")),
        "exposeHeaders": listed(options.text("accesscontrolexposeheaders")),
        "allowCredentials": options.is_on("accesscontrolallowcredentials"),
        "maxAge": seconds(options.text("accesscontrolmaxage")),
    }
    if any(cors.values()):
        effects.add("cors", **cors)
    effects.set_headers("requestHeaders", options.entries("customrequestheaders"))
    effects.set_headers("responseHeaders", options.entries("customresponseheaders"))
    secure = dict(header for key, header in _SWITCHED_HEADERS.items() if options.is_on(key))
    secure |= {name: value for key, name in _VALUED_HEADERS.items() if (value := options.text(key))}
    effects.set_headers("responseHeaders", secure)
    age, always = number(options.text("stsseconds")), options.is_on("forcestsheader")
    more = "; includeSubDomains" if options.is_on("stsincludesubdomains") else ""
    more += "; preload" if options.is_on("stspreload") else ""
    if age:
        hsts = {"Strict-Transport-Security": f"max-age={age}{more}"}
        effects.set_headers("responseHeaders", hsts, https_only=not always)


def _redirect_scheme(options: Options, effects: Effects) -> None:
    """Marks the effects as redirecting to HTTPS, or adds a redirect to another scheme and port."""
    scheme, port, permanent = options.needed("scheme").lower(), options.text("port"), options.is_on("permanent")
    if scheme == "https":  # the port was Traefik's, and is now the ingress node's
        effects.redirects = True
    else:
        effects.add("redirect", scheme=scheme, port=number(port), permanent=permanent)


def _redirect_regex(options: Options, effects: Effects) -> None:
    regex, to = options.needed("regex"), options.needed("replacement")
    effects.add("redirect", regex=regex, to=to, permanent=options.is_on("permanent"))


def _strip_prefix(options: Options, effects: Effects) -> None:
    """Adds a rewrite that strips those of the listed prefixes that start with a slash, if any."""
    if prefixes := [prefix for prefix in listed(options.needed("prefixes")) if prefix.startswith("/")]:
        effects.add("rewrite", stripPrefixes=prefixes)


def _compress(options: Options, effects: Effects) -> None:
    """Adds compression to the effects, and refuses a middleware that is switched off."""
    if options.text("").lower() == "false":
        raise Refused("Traefik refuses a middleware that is switched off", "remove it from its routers")
    effects.add("compress", types=listed(options.text("includedcontenttypes")))


def _rate_limit(options: Options, effects: Effects) -> None:
    """Adds a rate limit to the effects, unless its average is zero or unset."""
    average, burst, period = number(options.text("average")), number(options.text("burst")), options.text("period")
    by = _counted_by(options, "client")
    if average:
        period = seconds(period) if period.isdigit() else period
        effects.add("rateLimit", requests=average, period=period, burst=max(burst, 1), by=by)


def _in_flight(options: Options, effects: Effects) -> None:
    effects.add("inFlightLimit", requests=number(options.needed("amount")), by=_counted_by(options, "host"))


def _counted_by(options: Options, default: str) -> str:
    """Returns the key by which a limit counts requests: the client, the host or a header."""
    header, by_host = options.text("sourcecriterion.requestheadername"), options.is_on("sourcecriterion.requesthost")
    if any(".ipstrategy" in key for key in options.left):
        return "client"
    return f"header:{header}" if header else "host" if by_host else default


def _allow_list(options: Options, effects: Effects) -> None:
    effects.allow_only(listed(options.needed("sourcerange")))


def _rewrite(options: Options, effects: Effects) -> None:
    """Adds the rewrite for `addprefix`, `replacepath`, `replacepathregex` or `stripprefixregex`."""
    match options.prefix:
        case "addprefix":
            effects.add("rewrite", addPrefix="/" + options.needed("prefix").removeprefix("/"))
        case "replacepath":
            effects.add("rewrite", to=options.needed("path"))
        case "replacepathregex":
            effects.add("rewrite", regex=options.needed("regex"), to=options.text("replacement"))
        case "stripprefixregex":
            effects.add("rewrite", stripRegex="|".join(listed(options.needed("regex"))))


_KINDS: Final[dict[str, Callable[[Options, Effects], None]]] = {
    **dict.fromkeys(("addprefix", "replacepath", "replacepathregex", "stripprefixregex"), _rewrite),
    "basicauth": _basic_auth,
    "buffering": lambda options, effects: effects.limit_body(number(options.text("maxrequestbodybytes"))),
    "compress": _compress,
    "forwardauth": _forward_auth,
    "headers": _headers,
    "inflightreq": _in_flight,
    "ipallowlist": _allow_list,
    "ipwhitelist": _allow_list,
    "ratelimit": _rate_limit,
    "redirectregex": _redirect_regex,
    "redirectscheme": _redirect_scheme,
    "stripprefix": _strip_prefix,
}
