"""Parses the rules of Traefik's routers (versions 2 and 3), and classifies its entry points."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from cloudless.resources.ingress.matching import path_matches
from cloudless.resources.ingress.model import EXACT, STRING_PREFIX

LENGTH_MAX: Final = 8192
DEPTH_MAX: Final = 16
MATCHES_MAX: Final = 128

_TOKEN: Final = re.compile(r"""\s*(&&|\|\||[!(),]|[A-Za-z]+|`[^`]*`|"[^"\\]*")""")
_PRIVATE: Final = re.compile(r"intern|intra|priv|lan\b|local|vpn|tail|admin|mgmt")


class BadRule(ValueError):
    """The rule cannot be parsed, or matches on more than hosts and paths."""


class Match(NamedTuple):
    """One alternative of a rule."""

    name: str | None = None  # of the host; None: any
    path: str = "/"
    path_type: str = STRING_PREFIX

    @property
    def host(self) -> str:
        return self.name or ""


def entry_point(name: str) -> str | None:
    """http or https for the usual names of public entry points. Any other may listen on a private address."""
    name = name.strip().lower()
    if _PRIVATE.search(name) or not re.search("web|http|secure|public|external", name):
        return None
    return "https" if re.search("https|(?<!in)(?<!un)secure|tls|ssl", name) else "http"


def parse_rule(text: str) -> list[Match]:
    """The alternatives that a rule matches. Raises BadRule."""
    if len(text) > LENGTH_MAX:
        raise BadRule(f"the rule is longer than {LENGTH_MAX} characters")
    tokens, at, text = [], 0, text.rstrip()
    while at < len(text):
        if (found := _TOKEN.match(text, at)) is None:
            raise BadRule(f"the rule cannot be read at {text[at : at + 20]!r}")
        tokens.append(found[1])
        at = found.end()
    parser = _Parser(tokens)
    matches = parser.any_of(0)
    parser.expect("")
    return matches


def both(one: Match, other: Match) -> Match | None:
    """The intersection of two alternatives."""
    if None not in (one.name, other.name) and one.name != other.name:
        return None
    for wide, narrow in ((one, other), (other, one)):
        if path_matches(wide, narrow.path) and (wide.path_type != EXACT or narrow.path_type == EXACT):
            return narrow._replace(name=other.name if one.name is None else one.name)
    return None


class _Parser:
    def __init__(self, tokens: list[str]) -> None:
        self._left = tokens[::-1]

    def _takes(self, token: str) -> bool:
        if found := bool(self._left) and self._left[-1] == token:
            self._left.pop()
        return found

    def _next(self) -> str:
        return self._left.pop() if self._left else ""

    def expect(self, token: str) -> None:
        if (found := self._next()) != token:
            raise BadRule(f"the rule has {found[:20] or 'its end'} where {token or 'its end'} belongs")

    def any_of(self, depth: int) -> list[Match]:
        matches = self._all_of(depth)
        while self._takes("||"):
            matches = _bounded(matches + self._all_of(depth))
        return matches

    def _all_of(self, depth: int) -> list[Match]:
        matches = self._one(depth)
        while self._takes("&&"):
            others = self._one(depth)
            matches = _bounded([found for one in matches for other in others if (found := both(one, other))])
        return matches

    def _one(self, depth: int) -> list[Match]:
        if depth > DEPTH_MAX:
            raise BadRule(f"the rule is nested more than {DEPTH_MAX} deep")
        if self._takes("("):
            matches = self.any_of(depth + 1)
            self.expect(")")
            return matches
        matcher = self._next()
        if matcher.lower() not in ("host", "hostheader", "path", "pathprefix"):
            raise BadRule(f"only Host, Path and PathPrefix are supported, not {matcher[:40] or 'an empty rule'}")
        self.expect("(")
        values = [self._text()]
        while self._takes(","):
            values.append(self._text())
        self.expect(")")
        if matcher.lower().startswith("host"):
            return _bounded([Match(value.lower().removesuffix(".")) for value in values])
        return _bounded([Match(None, value, EXACT if matcher.lower() == "path" else STRING_PREFIX) for value in values])

    def _text(self) -> str:
        if not (token := self._next()).startswith(("`", '"')):
            raise BadRule("the arguments of a matcher must be in backticks")
        return token[1:-1]


def _bounded(matches: list[Match]) -> list[Match]:
    if len(matches := list(dict.fromkeys(matches))) > MATCHES_MAX:
        raise BadRule(f"the rule has more than {MATCHES_MAX} alternatives")
    return matches
