"""Parses a registry's WWW-Authenticate challenge. Pure.

Sources: RFC 9110, section 11.6.1, and the distribution project's token specification.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

_HEADER_MAX: Final = 8192
_CHALLENGES_MAX: Final = 8
_TOKEN = r"[A-Za-z0-9!#$%&'*+.^_`|~-]+"  # noqa: S105 (a grammar's token)
_PARAMETER = re.compile(rf'\s*({_TOKEN})\s*=\s*(?:"((?:[^"\\]|\\.)*)"|({_TOKEN}))\s*(?:,|$)')
_SCHEME = re.compile(rf"\s*({_TOKEN})(?:\s+|,|$)")


@dataclass(frozen=True, slots=True)
class Challenge:
    scheme: str  # lower case
    parameters: Mapping[str, str] = field(default_factory=dict)  # names in lower case


def parse(header: str) -> Sequence[Challenge]:
    """Returns the challenges of a header, in order; parsing stops at the first malformed one. Never raises."""
    found: list[Challenge] = []
    text = header[:_HEADER_MAX]
    position = 0
    while position < len(text) and len(found) < _CHALLENGES_MAX:
        scheme = _SCHEME.match(text, position)
        if scheme is None:
            break
        position = scheme.end()
        parameters: dict[str, str] = {}
        while (parameter := _PARAMETER.match(text, position)) is not None:
            quoted, plain = parameter.group(2), parameter.group(3)
            value = re.sub(r"\\(.)", r"\1", quoted) if quoted is not None else plain
            parameters.setdefault(parameter.group(1).lower(), value)
            position = parameter.end()
        found.append(Challenge(scheme.group(1).lower(), parameters))
    return found
