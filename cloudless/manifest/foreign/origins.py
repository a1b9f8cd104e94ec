"""Maps the fields of a translated document back to the fields that the user wrote, for messages."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final, Self

from cloudless.manifest.decode import child
from cloudless.yamlfile.loader import Mapping, Node, Sequence
from cloudless.yamlfile.problem import FileProblem

_PATH: Final = re.compile(r"(?<= )spec(?:\.[A-Za-z]+|\[[0-9]+\])+")  # as in "is already used by spec.volumes[0]"


class Place(tuple[int, int]):
    """Holds a line and column, the user's field path, and the file if that is not the document's own."""

    path: str
    file: str

    def __new__(cls, at: tuple[int, int], path: str, file: str = "") -> Self:
        """Returns a (line, column) pair that also carries a field path and a file, by default that of `at`."""
        place = super().__new__(cls, at)
        place.path, place.file = path, file or file_of(at)
        return place


def file_of(at: tuple[int, int]) -> str:
    """Returns the file that the position carries, or "" for a plain (line, column) pair."""
    return at.file if isinstance(at, Place) else ""


@dataclass(slots=True)
class PlacedMapping(Mapping):
    """A PlacedMapping has a position of its own, because a list item or a document has no key that could carry one."""

    place: tuple[int, int] = (0, 0)


def in_source_terms(root: Node, problems: Iterable[FileProblem]) -> list[FileProblem]:
    """Returns the problems of the native document `root` with the paths, lines and files of its source.

    The problems of a document that was not translated are unchanged.
    """
    problems = list(problems)
    if not problems or not isinstance(root, PlacedMapping):
        return problems
    origins: dict[str, Place] = {}
    items: set[str] = set()
    _collect(root, "", Place(root.place, getattr(root.place, "path", "")), origins, items)
    return [_relocated(problem, origins, items) for problem in problems]


def _collect(node: Node, path: str, place: Place, origins: dict[str, Place], items: set[str]) -> None:
    """Records the source position of each path in `origins`, and the paths of list items in `items`. A key or item
    without a Place was carried over as it was, so it has the same name in the source."""
    origins[path] = place
    if isinstance(node, Mapping):
        for key, value in node.items.items():
            at = node.keys.get(key, place)
            if not isinstance(at, Place):
                at = Place(at, child(place.path, key), place.file)
            _collect(value, child(path, key), at, origins, items)
    elif isinstance(node, Sequence):
        for index, item in enumerate(node.items):
            at = item.place if isinstance(item, PlacedMapping) else (item.line, item.column)
            if not isinstance(at, Place):
                at = Place(at, f"{place.path}[{index}]", place.file)
            items.add(f"{path}[{index}]")
            _collect(item, f"{path}[{index}]", at, origins, items)


def _relocated(problem: FileProblem, origins: dict[str, Place], items: set[str]) -> FileProblem:
    """Returns a problem with its position and field paths mapped back to the user's source file."""
    known = problem.path
    while known not in origins:
        known = known[: max(known.rfind("."), known.rfind("["), 0)]
    place, missing = origins[known], problem.path[len(known) :]
    # A field that is missing from a list item or from metadata, such as name or image, has the same name everywhere.
    is_named = (known in items or known == place.path) and missing.count(".") == 1 and "[" not in missing
    path = place.path + missing if is_named else place.path

    def renamed(text: str) -> str:
        """Replaces the native field paths in a message with those of the source."""
        return _PATH.sub(lambda found: origins[found[0]].path if found[0] in origins else found[0], text)

    message, remedy = renamed(problem.message), renamed(problem.remedy)
    return FileProblem(place.file or problem.file, place[0], place[1], path, message, remedy)
