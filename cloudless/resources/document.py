"""Defines the base class of manifest documents.

A kind's `manifest` module defines one subclass, named `<Kind>Manifest`. Most kinds add a `spec` dataclass and the
class attributes; the parser derives decoding and encoding from the spec's fields.
"""

from __future__ import annotations

import typing
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, ClassVar, Protocol, Self, TypeVar

from cloudless.core.fields import Declarations
from cloudless.core.since import schema_used
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation
from cloudless.resources import Kind
from cloudless.yamlfile.loader import Mapping as MappingNode

S = TypeVar("S")

_FIELD_TYPES: dict[type, Mapping[str, Any]] = {}


class Reader(Protocol):
    """Defines the parser's view of one YAML document. It records problems instead of raising them."""

    file: str
    root: MappingNode

    @property
    def failed(self) -> bool:
        """Returns whether a problem has been reported."""

    def metadata(self) -> Metadata:
        """Decodes `metadata`, with the default namespace filled in if the kind needs one."""

    def spec(self, cls: type[S]) -> S:
        """Decodes `spec` into the dataclass `cls`."""

    def text(self, key: str) -> str:
        """Decodes a top-level string. Empty if it is absent."""

    def mark(self, path: str, at: tuple[int, int]) -> None:
        """Records the line and column of a field, for problems reported later."""

    def report(self, path: str, message: str, remedy: str = "") -> None:
        """Reports a problem with the field at `path`."""

    def report_violations(self, violations: Iterable[Violation]) -> None:
        """Reports validation errors, except for fields that already have a problem."""


@dataclass(frozen=True, slots=True)
class Document:
    """Describes one manifest as written: only the namespace is defaulted. It starts at `line` (from 1) of `file`."""

    file: str
    line: int
    metadata: Metadata

    kind: ClassVar[Kind]
    # For `cloudlessctl explain`: a sentence for each top-level field, and a declaration for each field of the spec.
    field_docs: ClassVar[Mapping[str, str]]
    spec_docs: ClassVar[Declarations] = {}
    validate: ClassVar[Callable[[Metadata, Any], Iterable[Violation]] | None] = None  # of the metadata and the spec
    affects_placement: ClassVar[bool] = False  # if so, `cloudlessctl plan` refuses it instead of skipping it

    @property
    def key(self) -> tuple[str, str]:
        return self.metadata.namespace, self.metadata.name

    @classmethod
    def decode(cls, reader: Reader) -> Self:
        """Reads and validates a document. Override this and `body` if the kind has no `spec`."""
        values = {"metadata": reader.metadata(), "spec": reader.spec(field_types(cls)["spec"])}
        document = cls(reader.file, reader.root.line, **values)
        reader.report_violations(document.violations())
        return document

    def body(self) -> dict[str, Any]:
        """Returns the top-level fields after `metadata`, as strings or dataclasses. They are printed: leave out
        credentials."""
        return {"spec": getattr(self, "spec")}  # noqa: B009 - subclasses declare it

    def violations(self) -> Iterable[Violation]:
        """Returns the validation errors that can be found without a coordinator."""
        validate = type(self).validate
        return () if validate is None else validate(self.metadata, self.body()["spec"])

    def required_schema(self) -> int:
        """Returns the newest log schema that a field of the document declares; 0 if none does."""
        return schema_used(self)

    def rank(self) -> int:
        """Returns the order among documents of one kind: `apply` writes lower ranks first and `delete` removes them
        last."""
        return 0

    def with_defaults(self) -> Self:
        """Returns the document as the coordinator would store it."""
        return self


def field_types(cls: type[Document]) -> Mapping[str, Any]:
    """Returns the document class's evaluated type hints by field name, from a cache."""
    if cls not in _FIELD_TYPES:  # evaluating annotations takes longer than decoding a document
        _FIELD_TYPES[cls] = typing.get_type_hints(cls)
    return _FIELD_TYPES[cls]


def document_class(kind: Kind) -> type[Document]:
    """Imports the kind's `manifest` module, and returns its manifest class."""
    found: type[Document] = getattr(kind.load("cloudless.resources", "manifest"), f"{kind.name}Manifest")
    return found
