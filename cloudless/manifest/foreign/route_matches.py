"""Represents and combines sets of requests, as the rules of other proxies describe them."""

from __future__ import annotations

import re
from operator import attrgetter
from typing import Final, NamedTuple

from cloudless.core.replacing import replace
from cloudless.resources.ingress.hosts import wildcard_of
from cloudless.resources.ingress.matching import path_matches
from cloudless.resources.ingress.model import EXACT, STRING_PREFIX
from cloudless.resources.ingress.options import IngressCondition
from cloudless.resources.ingress.validation import host_problem, path_problem

_KEYS: Final = ("type", "name", "values", "regex", "negate")
_NAME: Final = r"(?:[a-z0-9-]|\\?\.)*+"
_FEW_HOSTS: Final = re.compile(rf"(?:\((?:\?:)?({_NAME}(?:\|{_NAME})*)\)(\??))?({_NAME})")
_SUBDOMAINS: Final = re.compile(rf"[a-z0-9-]*(?:\((?:\?:)?)?(?:\.|\\w|\[[^]]+\])[*+]\)?[a-z0-9-]*\\?\.({_NAME})")


class Match(NamedTuple):
    """Describes the requests that one alternative of a rule matches."""

    name: str | None = None  # of the host; None: any
    path: str = "/"
    path_type: str = STRING_PREFIX
    when: tuple[IngressCondition, ...] = ()

    @property
    def host(self) -> str:
        return self.name or ""


def where(kind: str, *values: str, name: str = "", regex: str = "") -> Match:
    """Returns a match that has a single condition."""
    return Match(when=(IngressCondition(kind, name, values, regex),))


def both(one: Match, other: Match) -> Match | None:
    """Returns the intersection of two alternatives, or None if it is empty. Conditions that exclude each other in a
    subtle way are not noticed."""
    if one.name in (None, other.name) or (one.name and one.name == wildcard_of(other.host)):
        name = other.name
    elif other.name is None or (other.name and other.name == wildcard_of(one.host)):
        name = one.name
    else:
        return None
    when = one.when or other.when
    if one.when and other.when:
        when = tuple(sorted({*one.when, *other.when}, key=attrgetter(*_KEYS)))
    if name and any(test.type == "host" and test.values and not test.negate for test in when):
        return None  # an address; see `of_host`
    for wide, narrow in ((one, other), (other, one)):
        if path_matches(wide, narrow.path) and (wide.path_type != EXACT or narrow.path_type == EXACT):
            return narrow._replace(name=name, when=when)
    return None


def covers(wide: Match, narrow: Match) -> bool:
    """Returns whether `wide` matches every request that `narrow` does."""
    return all(test in narrow.when for test in wide.when) and both(wide._replace(when=()), narrow) == narrow


def negated(match: Match) -> list[Match]:
    """Returns the alternatives for all other requests. `match` is a single test, so its condition implies its host and
    path."""
    if match.when:
        test = match.when[0]
    elif match.host.startswith("*."):
        test = IngressCondition("host", regex=f"^[^.]+{re.escape(match.host[1:])}$")
    elif match.name is not None:
        test = IngressCondition("host", values=(match.name,))
    else:
        test = IngressCondition("path", regex=path_regex(match))
    return [Match(when=(replace(test, negate=not test.negate),))]


def path_regex(match: Match) -> str:
    """Returns a regex for the match's literal path, anchored at the end too if the match is exact."""
    return f"^{re.escape(match.path)}{'$' if match.path_type == EXACT else ''}"


def of_host(name: str) -> Match:
    """Returns the match for a host. An IP address becomes a condition, because a native rule's host cannot be one."""
    return where("host", name) if re.fullmatch(r"[0-9]+(\.[0-9]+){3}", name) else Match(name.lower().removesuffix("."))


def of_host_regex(regex: str) -> list[Match]:
    """Returns the matches for a host regex, with host names where possible: certificates and host ownership need
    names."""
    bare, match = regex.removeprefix("(?i)").removeprefix("^").removesuffix("$"), where("host", regex=regex)
    if re.fullmatch(r"(\((\?:)?)?(\.|\[a-z-\.\])[*+]\)?", bare):
        return [Match()]
    if few := _FEW_HOSTS.fullmatch(bare):
        prefixes = (few[1] or "").split("|")
        if few[2]:
            prefixes.append("")
        names = [(prefix + few[3]).replace("\\", "") for prefix in prefixes]
        if not any(map(host_problem, names)):
            return [Match(name) for name in names]
    if (below := _SUBDOMAINS.fullmatch(bare)) and not host_problem(name := "*." + below[1].replace("\\", "")):
        return [match._replace(name=name)]
    return [match]


def of_path_regex(regex: str) -> Match:
    """Returns the match for a path regex. Its path is the text with which every matching path starts."""
    start = re.match(r"\^(/(?![*?{])(?:[A-Za-z0-9/_-](?![*?{]))*)", regex)
    is_sure = start and not path_problem(start[1]) and not _has_alternatives(regex)
    return where("path", regex=regex)._replace(path=start[1] if start and is_sure else "/")


def _has_alternatives(regex: str) -> bool:
    """Returns whether a regular expression has a `|` outside all groups."""
    depth = 0
    for token in re.findall(r"\\.|\[[^]]{0,256}\]|.", regex):
        depth += (token == "(") - (token == ")")  # noqa: S105
        if token == "|" and depth <= 0:  # noqa: S105
            return True
    return False


def conditions_of(match: Match) -> list[dict[str, object]] | None:
    """Returns the conditions of a match as the `when` of a manifest."""
    return [{key: getattr(test, key) or None for key in _KEYS} for test in match.when] or None
