"""Parses the rules of Traefik's routers (versions 2 and 3), and classifies its entry points."""

from __future__ import annotations

import re
from functools import reduce
from typing import Final

from cloudless.manifest.foreign.route_matches import Match, both, negated, of_host, of_host_regex, of_path_regex, where
from cloudless.resources.ingress.model import EXACT, STRING_PREFIX
from cloudless.resources.ingress.option_rules import CONDITIONS_MAX
from cloudless.resources.ingress.proxy import USUAL_ENTRY_POINTS

LENGTH_MAX: Final = 8192
DEPTH_MAX: Final = 16
MATCHES_MAX: Final = 128

_TOKEN: Final = re.compile(r"""\s*(&&|\|\||[!(),]|[A-Za-z]+|`[^`]*`|"[^"\\]*")""")
_VARIABLE: Final = re.compile(r"\{[A-Za-z_]\w*(?::((?:[^{}]|\{[0-9,]*\})*+))?\}")


class BadRule(ValueError):
    """The rule cannot be parsed, or has an unknown matcher."""


def entry_point(name: str) -> str | None:
    """Returns http or https for the usual names of public entry points, and None for any other, which may be
    private."""
    return USUAL_ENTRY_POINTS.get(name.strip().lower())


def parse_rule(text: str) -> list[Match]:
    """Parses a rule into the alternatives that it matches. Raises BadRule."""
    if len(text) > LENGTH_MAX:
        raise BadRule(f"the rule is longer than {LENGTH_MAX} characters")
    tokens, at, text = [], 0, text.rstrip()
    while at < len(text):
        if (found := _TOKEN.match(text, at)) is None:
            raise BadRule(f"the rule cannot be read at {text[at : at + 20]!r}")
        tokens.append(found[1])
        at = found.end()
    parser = _Parser(tokens)
    matches = parser.any_of(0, negate=False)
    parser.expect("")
    return matches


class _Parser:
    def __init__(self, tokens: list[str]) -> None:
        self._left = tokens[::-1]

    def _takes(self, token: str) -> bool:
        """Consumes the next token if it is `token`, and returns whether it was."""
        if found := bool(self._left) and self._left[-1] == token:
            self._left.pop()
        return found

    def _next(self) -> str:
        """Consumes and returns the next token, or an empty string at the end."""
        return self._left.pop() if self._left else ""

    def expect(self, token: str) -> None:
        """Consumes the next token, and raises BadRule unless it is this one ("" means the end)."""
        if (found := self._next()) != token:
            raise BadRule(f"the rule has {found[:20] or 'its end'} where {token or 'its end'} belongs")

    def any_of(self, depth: int, *, negate: bool) -> list[Match]:
        """Parses terms joined by `||` and returns their alternatives, or those of the complement with `negate`."""
        matches = self._all_of(depth, negate=negate)
        while self._takes("||"):
            matches = (_and if negate else _or)(matches, self._all_of(depth, negate=negate))
        return matches

    def _all_of(self, depth: int, *, negate: bool) -> list[Match]:
        """Parses terms joined by `&&` and returns their alternatives, or those of the complement with `negate`."""
        matches = self._one(depth, negate=negate)
        while self._takes("&&"):
            matches = (_or if negate else _and)(matches, self._one(depth, negate=negate))
        return matches

    def _one(self, depth: int, *, negate: bool) -> list[Match]:
        """Parses one operand: a negation, a rule in parentheses, or a matcher with its arguments."""
        if depth > DEPTH_MAX:
            raise BadRule(f"the rule is nested more than {DEPTH_MAX} deep")
        if self._takes("!"):
            return self._one(depth + 1, negate=not negate)
        if self._takes("("):
            matches = self.any_of(depth + 1, negate=negate)
            self.expect(")")
            return matches
        matcher = self._next()
        self.expect("(")
        values = [self._text()]
        while self._takes(","):
            values.append(self._text())
        self.expect(")")
        matches = _bounded(_matcher(matcher, values))
        return reduce(_and, map(negated, matches)) if negate else matches

    def _text(self) -> str:
        """Consumes a quoted argument, and returns it without its quotes."""
        if not (token := self._next()).startswith(("`", '"')):
            raise BadRule("the arguments of a matcher must be in backticks")
        return token[1:-1]


def _matcher(matcher: str, values: list[str]) -> list[Match]:
    """Returns the alternatives for one matcher with its arguments. Raises BadRule if it is not supported."""
    match matcher.lower(), values:
        case (("host" | "hostheader" | "hostsni"), _):
            return [Match() if value == "*" else of_host(value) for value in values]
        case "hostregexp", _:
            regexes = [f"{_template(value, '[^.]+')}$" if _VARIABLE.search(value) else value for value in values]
            return [alternative for regex in regexes for alternative in of_host_regex(regex)]
        case (("path" | "pathprefix"), _):
            return [_path(value, is_exact=matcher.lower() == "path") for value in values]
        case "pathregexp", [regex]:
            return [of_path_regex(regex)]
        case "method", _:
            return [where("method", *map(str.upper, values))]
        case "clientip", _:
            return [where("client", *values)]
        case (("header" | "headers"), [name, value]):
            return [where("header", value, name=name)]
        case (("headerregexp" | "headersregexp"), [name, regex]):
            return [where("header", name=name, regex=regex)]
        case "query", [pair]:
            return [where("query", pair.partition("=")[2], name=pair.partition("=")[0])]
        case "query", [name, value] if "=" not in name:
            return [where("query", value, name=name)]
        case "queryregexp", [name, regex]:
            return [where("query", name=name, regex=regex)]
    raise BadRule(f"the matcher {matcher[:40]} is not supported, or not with these arguments")


def _path(text: str, *, is_exact: bool) -> Match:
    """Returns an exact or string-prefix match for the path, or a regex match if it has variables."""
    if _VARIABLE.search(text):
        return of_path_regex(_template(text, "[^/]+") + ("$" if is_exact else ""))
    return Match(None, text, EXACT if is_exact else STRING_PREFIX)


def _template(text: str, default: str) -> str:
    """Converts a Traefik 2 text with {name} or {name:pattern} in it to a regular expression."""
    parts = enumerate(_VARIABLE.split(text))
    return "^" + "".join(
        f"(?:{part or default})" if n % 2 else re.escape(part).replace(r"\-", "-") for n, part in parts
    )


def _or(some: list[Match], others: list[Match]) -> list[Match]:
    return _bounded(some + others)


def _and(some: list[Match], others: list[Match]) -> list[Match]:
    return _bounded([found for one in some for other in others if (found := both(one, other))])


def _bounded(matches: list[Match]) -> list[Match]:
    """Returns the matches without duplicates. Raises BadRule if there are too many alternatives or conditions."""
    if len(matches := list(dict.fromkeys(matches))) > MATCHES_MAX:
        raise BadRule(f"the rule has more than {MATCHES_MAX} alternatives")
    if any(len(match.when) > CONDITIONS_MAX for match in matches):
        raise BadRule(f"the rule has more than {CONDITIONS_MAX} conditions")
    return matches
