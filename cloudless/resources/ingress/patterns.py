"""Translates users' regular expressions from RE2's syntax to the proxy's PCRE, and bounds a match's work.

PCRE backtracks, and the proxy serves nothing else meanwhile. PCRE's match limit counts neither the characters that `x*`
scans nor the positions at which a search starts, so the translation turns both into steps that it counts.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Final

LENGTH_MAX: Final = 512
REPEATS_MAX: Final = 255
GROUPS_MAX: Final = 9  # that a replacement can use; HAProxy's limit
_DEPTH_MAX: Final = 16
_STRIDE: Final = 32  # characters that a loop scans in one step
_WORK_MAX: Final = 400_000  # about the characters that one match may compare
_POSIX: Final = r"\[:(?:alnum|alpha|ascii|blank|cntrl|digit|graph|lower|print|punct|space|upper|word|xdigit):\]"
_ESCAPE: Final = r"\\(?:[dDsSwWtnr]|x[0-9A-Fa-f]{2}|[^A-Za-z0-9])"
_MEMBER: Final = re.compile(rf"{_POSIX}|{_ESCAPE}|[^\\]")
_TOKEN: Final = re.compile(
    rf"(?P<set>\[\^?+\]?+(?:{_POSIX}|{_ESCAPE}|[^\]\\])*+\])"
    r"|(?P<flags>\(\?-?[is]{1,2}\))"
    r"|(?P<open>\((?:\?(?:-?[is]{1,2})?:|\?P?<(?P<name>\w+)>|(?![?*])))"
    r"|(?P<repeat>(?:[*+?]|\{[0-9]+(?:,[0-9]*)?\})\??)"
    r"|(?P<sign>[)|^$]|\\[bBAz])"
    rf"|(?P<character>{_ESCAPE}|[^\\(\[])"
)
# A pattern that starts with .* matches at the start or nowhere; trying each position would take quadratic time.
_ANCHORED: Final = re.compile(r"(\(\?i\))?(\^|\.[*+]|\(\.[*+]\??\)(?![*?{]))")
_REFERENCE: Final = re.compile(r"\$(?:\{(\w+)\}|([0-9]|\w+)|\$)|.", re.ASCII | re.DOTALL)


@dataclass(frozen=True, slots=True)
class Pattern:
    """Holds a translated pattern, with no quote or space. `groups` maps group names and numbers to numbers."""

    body: str
    groups: Mapping[str, int]
    steps_max: int

    @property
    def search(self) -> str:
        """Returns the PCRE pattern that finds the first match in any text that `decidable` matches."""
        return rf"(*LIMIT_MATCH={2 * self.steps_max})(*NO_AUTO_POSSESS)(?s)\A{self.body}"

    @property
    def decidable(self) -> str:
        """Returns a PCRE pattern that matches unless the search exceeds its limit, which HAProxy cannot tell from a
        mismatch."""
        return rf"(*LIMIT_MATCH={self.steps_max})(*NO_AUTO_POSSESS)(?s)\A(?:{self.body}|)"

    def replacement(self, text: str) -> str:
        """Translates `$1`, `${name}` and `$$` for HAProxy. As in Go, a missing group is empty. Raises ValueError."""
        parts = []
        for found in _REFERENCE.finditer(text):
            if (name := found[1] or found[2]) is None:
                parts.append(_escape(found[0][0]))
            elif (number := self.groups.get(name)) is not None:
                if number > GROUPS_MAX:
                    raise ValueError(f"only the first {GROUPS_MAX} groups can be used")
                parts.append(f"\\{number}")
        return "".join(parts)


def parse(text: str, *, at_start: bool = False) -> Pattern:
    """Translates a regular expression; with `at_start`, as if each alternative began with ^. Raises ValueError."""
    parts: list[str] = []
    groups, count, depth, previous = {"0": 0}, 0, 0, ""
    anchored, stride = bool(_ANCHORED.match(text)), max(_STRIDE, len(text) // 4)
    for token in _tokens(text):
        kind, part = token.lastgroup or "", token[0]
        if kind == "repeat":
            if previous not in ("set", "character", ")"):
                raise ValueError(f"there is nothing to repeat at position {token.start() + 1}")
            stride = max([stride, *_repeat_bounds(part)])
            part = part if previous == ")" else _loop(parts.pop(), part)
        elif part == "(" or token["name"]:
            count, part = count + 1, "("
            groups |= {token["name"] or str(count): count, str(count): count}
        elif kind == "set":
            part = _translate_set(part)
        elif kind == "character" and part != ".":
            part = _translate_character(part)
        depth += (kind == "open") - (part == ")")
        if not 0 <= depth <= _DEPTH_MAX:
            break
        anchored &= part != "|" or depth > 0
        parts.append(r"\z" if part == "$" else part)
        previous = part if kind == "sign" else kind
    if depth:
        raise ValueError(f"its parentheses are unbalanced, or nested more than {_DEPTH_MAX} deep")
    skip = "" if anchored or at_start else r".*?\K"
    return Pattern(f"{skip}(?:{''.join(parts)})", groups, _WORK_MAX // stride)


def _tokens(text: str) -> Iterator[re.Match[str]]:
    """Yields the expression's tokens, and raises ValueError for a long text or unsupported syntax."""
    if len(text) > LENGTH_MAX or not (text.isascii() and text.isprintable()):
        raise ValueError(f"it must have at most {LENGTH_MAX} printable ASCII characters")
    at = 0
    while at < len(text):
        if (token := _TOKEN.match(text, at)) is None:
            raise ValueError(f"{text[at : at + 4]!r} at position {at + 1} is not supported")
        yield token
        at = token.end()


def _repeat_bounds(repeat: str) -> list[int]:
    """Returns the numbers in a quantifier, and raises ValueError if they are no valid range."""
    counts = [int(digits) for digits in re.findall("[0-9]+", repeat)]
    if counts != sorted(counts) or max(counts, default=0) > REPEATS_MAX:
        raise ValueError(f"{repeat[:20]} is not a range within 0 to {REPEATS_MAX}")
    return counts


def _loop(atom: str, repeat: str) -> str:
    """Returns a pattern equal to `atom` with `repeat`, trying lengths in the same order, whose steps PCRE counts."""
    if repeat not in ("*", "+") and not repeat.endswith(",}"):
        return atom + repeat
    least = max(_repeat_bounds(repeat), default=int(repeat == "+"))
    return f"(?:{atom}{{{_STRIDE}}})*{atom}{{{least},{least + _STRIDE - 1}}}"


def _translate_set(text: str) -> str:
    """Translates a bracketed character class to PCRE, and raises ValueError for a bad range."""
    start = "[^" if text.startswith("[^") else "["
    members = _MEMBER.findall(text[len(start) : -1])
    parts = []
    while members:
        first = members.pop(0)
        parts.append(_translate_character(first))
        if len(members) > 1 and members[0] == "-" and (low := _code(first)) is not None:
            if (high := _code(members[1])) is None or high < low:
                raise ValueError(f"{first}-{members[1]} is not a range of characters")
            parts.append(f"-{_translate_character(members[1])}")
            del members[:2]
    return f"{start}{''.join(parts)}]"


def _code(member: str) -> int | None:
    """Returns the code point of a character or an escape, or None for a class of characters."""
    if member.startswith("\\x"):
        return int(member[2:], 16)
    if len(member) == 1 or (len(member) == 2 and not member[1].isalpha()):
        return ord(member[-1])
    return {r"\t": 9, r"\n": 10, r"\r": 13}.get(member)


def _translate_character(text: str) -> str:
    return text if (code := _code(text)) is None else _escape(chr(code))


def _escape(character: str) -> str:
    """Returns an ASCII letter or digit as it is, and any other character as a hex escape."""
    return character if character.isascii() and character.isalnum() else f"\\x{ord(character):02x}"
