"""Decodes one YAML document into its `Document` class."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final, TypeVar

from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation
from cloudless.manifest.decode import MISSING, Decoder, suggest
from cloudless.manifest.schema import Type
from cloudless.resources.document import Document, field_types
from cloudless.yamlfile.loader import Mapping

D = TypeVar("D", bound=Document)
S = TypeVar("S")

_IGNORED: Final = "status"  # `get -o yaml` prints it


def read_document(cls: type[D], decoder: Decoder, root: Mapping, namespace: str) -> D:
    """Decodes and validates a document. `namespace` is the default namespace. Problems go to `decoder`."""
    return cls.decode(DocumentReader(cls, decoder, root, namespace))


class DocumentReader:
    """Implements `cloudless.resources.document.Reader`. Creating one reports unknown top-level fields."""

    def __init__(self, cls: type[Document], decoder: Decoder, root: Mapping, namespace: str) -> None:
        """Prepares to read the document, and reports its unknown top-level fields."""
        self.file = decoder.file
        self.root = root
        self._decoder = decoder
        self._namespace = namespace if cls.kind.namespaced and not cls.kind.namespace_optional else ""
        known = ["apiVersion", "kind", *(("metadata", "spec") if "spec" in field_types(cls) else cls.field_docs)]
        for key in root.items:
            if key not in known and key != _IGNORED:
                decoder.report(key, f"unknown field {key[:60]!r}", suggest(key, known, "it has "))

    @property
    def failed(self) -> bool:
        return bool(self._decoder.problems)

    def metadata(self) -> Metadata:
        """Decodes the document's metadata, filling in the default namespace if it applies."""
        metadata = self._object("metadata", Metadata())
        return replace(metadata, namespace=metadata.namespace or self._namespace)

    def spec(self, cls: type[S], base: S | None = None) -> S:
        return self._object("spec", cls() if base is None else base)

    def _object(self, key: str, base: S) -> S:
        """Decodes the top-level key on top of `base`, or returns `base` if the key is absent."""
        node = self.root.items.get(key)
        return base if node is None else self._decoder.object(type(base), node, key, base=base)

    def text(self, key: str) -> str:
        """Returns the top-level key's text, or "" if it is absent or invalid."""
        node = self.root.items.get(key)
        value = MISSING if node is None else self._decoder.value(Type("text"), node, key, ())
        return "" if value is MISSING else str(value)

    def mark(self, path: str, at: tuple[int, int]) -> None:
        """Records the position at which problems of a field path are reported."""
        self._decoder.positions[path] = at

    def report(self, path: str, message: str, remedy: str = "") -> None:
        self._decoder.report(path, message, remedy)

    def report_violations(self, violations: Iterable[Violation]) -> None:
        """Reports each violation that an earlier problem does not already cover."""
        for violation in self.uncovered(violations):
            self.report(violation.path, violation.message, violation.remedy)

    def uncovered(self, violations: Iterable[Violation]) -> list[Violation]:
        """Returns the violations of fields that have no problem yet."""
        paths = [problem.path for problem in self._decoder.problems]
        return [
            violation
            for violation in violations
            if violation.path not in self._decoder.suggested
            and not any(_within(violation.path, path) or _within(path, violation.path) for path in paths)
        ]


def _within(path: str, outer: str) -> bool:
    """Returns whether a field path is `outer` or lies below it."""
    return path.startswith(outer) and path[len(outer) : len(outer) + 1] in ("", ".", "[")
