"""Converts the sites in caddy-docker-proxy's labels into routers: one for each way through a site's directives."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Final

from cloudless.manifest.foreign.compose.proxy_labels import caddy_directives
from cloudless.manifest.foreign.compose.proxy_labels.caddy_labels import Directive, blocks_of, matches_of, split_matcher
from cloudless.manifest.foreign.compose.proxy_labels.routers import Labelled, Router
from cloudless.manifest.foreign.reading import REMOVE_UNLESS_NEEDED, Translation
from cloudless.manifest.foreign.route_effects import LONG_TIMEOUT, UNPROTECTED, Effects, Refused, denial
from cloudless.manifest.foreign.route_matches import Match, both, covers, of_host, path_regex, where
from cloudless.resources.ingress.model import FABRIC
from cloudless.resources.ingress.proxy import CADDY

DIRECTIVES_MAX: Final = 128  # of a site, including imported ones
_BLOCKS: Final = ("handle", "handle_path", "route")
_DENYING: Final = ("abort", "error", "respond")
_UNSERVED: Final = ("php_fastcgi", "file_server")
_ORDER: Final = (
    "header", "request_body", "redir", "rewrite", "uri", "basicauth", "basic_auth", "forward_auth", "request_header",
    "encode", "handle", "route", *_DENYING, "reverse_proxy", *_UNSERVED,
)  # fmt: skip
_IGNORED: Final = ("log", "log_skip", "skip_log", "handle_errors", "root", "tracing", "push")
_ADDRESS: Final = re.compile(r"(?:(https?)://)?([^:/]*)(?::(80|443))?/?")


def routers_of(translation: Translation, services: Mapping[str, Labelled]) -> Iterator[Router]:
    """Yields the routers of all services' Caddy sites, merged by address, and reports what it skips."""
    sites: dict[str, list[Directive]] = {}  # the blocks of all services for one address are merged
    for block in (found for name, service in services.items() for found in blocks_of(name, service.labels)):
        if not block.words or not block.below:
            translation.warn(
                block.at,
                "",
                "ignored: Caddy's labels give a route only with an address and directives",
                "add both, or remove the label",
            )
            continue
        for address in " ".join(block.words).replace(",", " ").split():
            translation.count(block.at, values=len(block.below))
            sites.setdefault(address, []).extend(block.block)
    for address, directives in sites.items():
        if address.startswith("("):
            continue
        at = directives[0].at
        if (found := _ADDRESS.fullmatch(address)) is None:
            translation.warn(
                at,
                "",
                f"Caddy's site {address[:80]!r} is not served: it has a path, or a port of its own",
                "write only a host name, or publish the port with ports",
            )
            continue
        plain = found[1] == "http" or found[3] == "80"
        # The most specific site gets a request, and in it the first way that matches.
        priority = -20_000 if not found[2] else -10_000 if found[2].startswith("*") else 0
        start = Router(address, at, Effects(options={"timeout": LONG_TIMEOUT}), priority, plain, not plain)
        start.owner, start.program = directives[0].owner, CADDY
        site = _Site(translation, services, sites, start)
        try:
            yield from site.routers(directives, of_host(found[2]) if found[2] else Match())
        except Refused as error:
            translation.report(site.at, "", *error.args)


def _group(directive: Directive) -> str:
    """Returns the name under which a directive is ordered: `handle_path` counts as `handle`."""
    return "handle" if directive.name == "handle_path" else directive.name


def _position(directive: Directive) -> tuple[int, int, bool, bool]:
    """Returns a sort key for Caddy's order: by directive, then the longest path, then other matchers."""
    matcher, name = split_matcher(directive)[0], _group(directive)
    length = len(matcher.removesuffix("*")) if matcher.startswith("/") else 0
    return _ORDER.index(name) if name in _ORDER else -1, -length, matcher == "*", matcher.endswith("*")


def _guards(directive: Directive) -> bool:
    """Returns whether the directive, or one within it, authenticates or denies requests."""
    return directive.name.endswith("auth") or directive.name in _DENYING or any(map(_guards, directive.block))


class _Site:
    def __init__(
        self,
        translation: Translation,
        services: Mapping[str, Labelled],
        snippets: Mapping[str, list[Directive]],
        start: Router,
    ) -> None:
        self._translation, self._services, self._snippets, self._start = translation, services, snippets, start
        self._named: dict[str, Directive] = {}
        self._count = 0
        self.at = start.at  # of the directive that is being read

    def routers(self, directives: list[Directive], host: Match) -> Iterator[Router]:
        """Yields a site's routers with falling priorities, or one with an obstacle if it has no handler."""
        handlers = sorted(self._handlers(directives), key=_position)
        count = 0
        for count, router in enumerate(self._walk([handlers], host, self._start.effects), 1):
            yield replace(router, priority=router.priority - count)
        if not count:
            yield replace(self._start, matches=[host], obstacle="Caddy's site has no reverse_proxy or redir")

    def _handlers(self, directives: list[Directive]) -> Iterator[Directive]:
        """Yields the directives that handle requests, with imports resolved, and records or ignores the others."""
        for directive in directives:
            self.at, self._count = directive.at, self._count + 1
            self._translation.count(directive.at, *directive.words, values=1)
            if self._count > DIRECTIVES_MAX:
                raise Refused(f"the site has more than {DIRECTIVES_MAX} directives", "check its imports for a cycle")
            if directive.name == "import":
                if (snippet := self._snippets.get(f"({' '.join(directive.words)})")) is None:
                    what = f"the snippet has arguments, or is not defined in these labels: {UNPROTECTED}"
                    raise Refused(what, "write its directives as labels of this site")
                yield from self._handlers(snippet)
            elif directive.name.startswith("@"):
                if self._named.setdefault(directive.name, directive) is not directive:
                    raise Refused(f"the site has two matchers named {directive.name[:60]}", "rename one of them")
            elif directive.name == "tls" and not any(
                option.name in ("client_auth", "import") for option in directive.block
            ):
                self._start.issuer = FABRIC if directive.words == ["internal"] else ""
            elif directive.name in _IGNORED:
                self._translation.warn(
                    directive.at,
                    "",
                    f"ignored: the routes are served without Caddy's {directive.name}",
                    REMOVE_UNLESS_NEEDED,
                )
            elif directive.name in _BLOCKS:
                inner = list(self._handlers(directive.block))
                inner = inner if directive.name == "route" else sorted(inner, key=_position)
                yield replace(directive, below={str(n): replace(child, order=n) for n, child in enumerate(inner)})
            else:
                yield directive

    def _walk(self, levels: list[list[Directive]], match: Match, effects: Effects) -> Iterator[Router]:
        """Yields a router for each way through `levels`, the directives left in each open block, innermost first."""
        for depth, level in enumerate(levels):
            for index, directive in enumerate(level):
                self.at = directive.at
                self._translation.count(
                    directive.at, *directive.words, values=len(level) + len(directive.below) + len(match.when)
                )
                exclusive = {"handle", "rewrite"} & {_group(directive)}
                rest = [[later for later in level[index + 1 :] if _group(later) not in exclusive], *levels[depth + 1 :]]
                for wanted in self._matches(directive, effects):
                    if narrowed := both(match, wanted):
                        yield from self._enter(directive, rest, narrowed, effects.copy())
                    if covers(wanted, match):
                        return
        if effects.protects and len(levels) > 1:  # another handle must not serve these requests
            yield replace(self._start, matches=[match], effects=denial())

    def _matches(self, directive: Directive, effects: Effects) -> Iterator[Match]:
        """Yields the request matches of a directive, and for a guard also a case-insensitive one."""
        for match in matches_of(split_matcher(directive)[0], self._named):
            if effects.has("rewrite") and (
                match[1:3] != Match()[1:3] or any(test.type == "path" for test in match.when)
            ):
                raise Refused(
                    "a path cannot be matched after it is rewritten", "match the whole path, in its own handle"
                )
            yield match
            if _guards(directive) and match.path.lower() != match.path.upper():  # Caddy ignores case
                any_case = where("path", regex="(?i)" + path_regex(match))
                yield from filter(None, [both(Match(match.name, when=match.when), any_case)])

    def _enter(
        self, directive: Directive, rest: list[list[Directive]], match: Match, effects: Effects
    ) -> Iterator[Router]:
        """Yields the routers for requests that reach a directive, going on with `rest` if it passes them on."""
        matcher, words = split_matcher(directive)
        router = replace(self._start, at=directive.at, owner=directive.owner, matches=[match], effects=effects)
        if directive.name in _BLOCKS:
            if directive.name == "handle_path" and (prefix := matcher.rstrip("*/")):
                effects.add("rewrite", stripPrefixes=[prefix])
            yield from self._walk([directive.block, *rest], match, effects)
            return
        if directive.name == "reverse_proxy":
            caddy_directives.reverse_proxy(self._translation, directive, words, router, self._services)
        elif directive.name == "redir":
            caddy_directives.redirect(directive, words, router)
        elif directive.name in ("abort", "error") or (directive.name == "respond" and {"401", "403", "404"} & {*words}):
            router.effects = denial()
        elif directive.name in (*_UNSERVED, "respond"):
            router.obstacle = f"Caddy's {directive.name} is not supported"
        else:
            caddy_directives.apply(directive, words, effects)
            yield from self._walk(rest, match, effects)
            return
        yield router
