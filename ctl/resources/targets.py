"""Parses resource references on the command line: `TYPE NAME...` and `TYPE/NAME...`."""

from collections.abc import Sequence

from cloudless.ctl.arguments import usage
from cloudless.ctl.resources import find


def _bare(kind: str, name: str) -> str:
    """Strips a repeated type: `replica replica/x` means `x`."""
    again, slash, rest = name.partition("/")
    if not slash:
        return name
    if find(again) is not find(kind) or not rest:
        raise usage(f"{name!r} is not of type {find(kind).singular}", "name it as TYPE NAME or TYPE/NAME")
    return rest


def targets(words: Sequence[str], *, default_type: str = "") -> list[tuple[str, str]]:
    """Returns the (type, name) of each resource: `TYPE NAME...`, `TYPE/NAME...`, or `NAME...` where a type is
    implied."""
    if not words:
        raise usage("no resource was given", "name it as TYPE NAME or TYPE/NAME")
    if "/" not in words[0] and any("/" in word for word in words[1:]) and not default_type:
        words = [f"{words[0]}/{word}" for word in words[1:]]
    if any("/" in word for word in words):
        found = []
        for word in words:
            kind, slash, name = word.partition("/")
            if not slash and default_type:
                kind, name = default_type, word
            elif not slash or not kind or not name:
                raise usage(f"{word!r} is not of the form TYPE/NAME", "do not mix TYPE/NAME with TYPE NAME")
            found.append((kind, _bare(kind, name)))
        return found
    if default_type:
        return [(default_type, word) for word in words]
    if len(words) == 1:
        raise usage(f"{words[0]!r}: a name is missing", "name it as TYPE NAME or TYPE/NAME")
    return [(words[0], name) for name in words[1:]]
