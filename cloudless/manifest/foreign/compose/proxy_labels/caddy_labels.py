"""Reads the labels of caddy-docker-proxy as the blocks of a Caddyfile, and Caddy's request matchers."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

from cloudless.manifest.foreign.compose.origins import At
from cloudless.manifest.foreign.compose.proxy_labels.routers import Settings
from cloudless.manifest.foreign.route_effects import PROTECT, UNPROTECTED, Refused
from cloudless.manifest.foreign.route_matches import Match, both, negated, of_host, of_path_regex, where
from cloudless.resources.ingress.model import EXACT

DEPTH_MAX: Final = 8
ALTERNATIVES_MAX: Final = 64
_LABEL: Final = re.compile(r"caddy(_[0-9]+)?(\..+)?")
_SEGMENT: Final = re.compile(r"(?:([0-9]{1,9})_)?(.*?)(?:_[0-9]{1,9})?", re.DOTALL)
_WORD: Final = re.compile(r'"((?:[^"\\]|\\.)*+)"|`([^`]*+)`|(\{\{[^{}]*+\}\}|\S+)')
_PRIVATE: Final = ("192.168.0.0/16", "172.16.0.0/12", "10.0.0.0/8", "127.0.0.0/8", "fd00::/8", "::1")


@dataclass(slots=True)
class Directive:
    name: str
    at: At
    owner: str  # the Compose service
    order: int = 0
    words: list[str] = field(default_factory=list)
    below: dict[str, Directive] = field(default_factory=dict)

    @property
    def block(self) -> list[Directive]:
        return sorted(self.below.values(), key=lambda child: (child.order, child.name))

    def refusal(self) -> Refused:
        """Returns the error that refuses this directive."""
        return Refused(f"Caddy's {self.name[:60]}, as it is written: {UNPROTECTED}", PROTECT)


def blocks_of(owner: str, labels: Settings) -> list[Directive]:
    """Returns the sites, snippets and global options. A key's parts beyond DEPTH_MAX stay joined, and so are
    unknown."""
    root = Directive("", (0, 0), owner)
    for key, (value, at) in labels.items():
        if not _LABEL.fullmatch(key):
            continue
        node = root
        for segment in key.split(".", DEPTH_MAX):
            found = _SEGMENT.fullmatch(segment)
            assert found is not None
            node = node.below.setdefault(segment, Directive(found[2], at, owner, int(found[1] or 2**31)))
        words = [quoted.replace('\\"', '"') or raw or bare for quoted, raw, bare in _WORD.findall(value)]
        node.words, node.at = [word for word in words if word != '{{""}}'], at
    return root.block


def split_matcher(directive: Directive) -> tuple[str, list[str]]:
    """Returns a directive's matcher, and its other arguments."""
    words = directive.words
    is_target = directive.name in ("redir", "rewrite") and len(words) == 1
    if words and not is_target and (words[0] == "*" or words[0].startswith(("/", "@"))):
        return words[0], words[1:]
    return "*", words


def matches_of(matcher: str, named: Mapping[str, Directive]) -> list[Match]:
    """Returns the alternative matches of a path or named matcher; refuses a name that is not defined."""
    if not matcher.startswith("@"):
        return [_path(matcher)]
    if matcher not in named:
        raise Refused(f"the matcher {matcher[:60]} is not defined", "define it with a label of the same site")
    # Tests of one kind, or of one header, are alternatives.
    groups: dict[object, list[Match]] = {}
    for index, test in enumerate(_tests(named[matcher])):
        header_name = test.words[:1] if test.name == "header" else []
        key = index if test.name == "not" else (test.name, *header_name)
        groups.setdefault(key, []).extend(_test(test))
    return _all_of(list(groups.values()))


def _tests(parent: Directive) -> list[Directive]:
    """Returns the tests of a matcher: its block, or the single test on its own line."""
    if not parent.words:
        return parent.block
    return [Directive(parent.words[0], parent.at, parent.owner, 0, parent.words[1:], parent.below)]


def _all_of(groups: list[list[Match]]) -> list[Match]:
    """Returns the alternatives that satisfy one match of every group. Raises Refused if there are too many."""
    matches = [Match()]
    for group in groups:
        if max(len(groups), len(matches) * len(group)) > ALTERNATIVES_MAX:
            raise Refused(f"the matcher has more than {ALTERNATIVES_MAX} alternatives", "simplify it")
        matches = [found for earlier in matches for other in group if (found := both(earlier, other))]
    return matches


def _test(test: Directive) -> list[Match]:
    """Converts one test of a matcher to its alternative matches. Raises Refused."""
    match test.name, test.words:
        case "not", _ if len(inner := _tests(test)) == 1 and inner[0].name != "not":
            return _all_of([negated(match) for match in _test(inner[0])])
        case "path", [_, *_]:
            return [_path(pattern) for pattern in test.words]
        case "path_regexp", [*_, regex]:
            return [of_path_regex(regex)]
        case "host", [_, *_]:
            return [of_host(host) for host in test.words]
        case "method", [_, *_]:
            return [where("method", *map(str.upper, test.words))]
        case "header", [name, value]:
            return [where("header", name=name, regex=_glob(value))]
        case (("remote_ip" | "client_ip"), [_, *_]):
            networks = [
                network for word in test.words for network in (_PRIVATE if word == "private_ranges" else [word])
            ]
            return [where("client", *networks)]
    raise test.refusal()


def _path(pattern: str) -> Match:
    """Returns an exact match, a prefix match for a trailing `*`, or else a case-insensitive regex."""
    if "*" in pattern[:-1]:
        return where("path", regex="(?i)" + _glob(pattern))
    return Match(None, pattern[:-1] or "/") if pattern.endswith("*") else Match(None, pattern, EXACT)


def _glob(pattern: str) -> str:
    """Converts a pattern with `*` wildcards into an anchored regular expression."""
    return f"^{'.*'.join(map(re.escape, pattern.split('*')))}$"
