"""Implements `explain`, which documents manifest fields from the dataclasses that manifests are decoded into."""

import difflib
import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Annotated, Any, Final

import typer

from cloudless.core.rules import defaults
from cloudless.core.spec import (
    AntiAffinity,
    Container,
    ContainerPort,
    HttpProbe,
    Metadata,
    Placement,
    Probe,
    SpreadConstraint,
    Toleration,
)
from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli.tree import command
from cloudless.errors import NotFound
from cloudless.manifest import schema
from cloudless.manifest.docs import DOCS
from cloudless.manifest.documents import CLASSES, Manifest
from cloudless.manifest.schema import Field, Type
from cloudless.resources.document import Document, field_types

# The document class for each word that names a kind.
_CLASSES: Final = {word: cls for cls in CLASSES.values() for word in cls.kind.names}
_WORDS: Final[Mapping[str, str]] = {
    "text": "text", "number": "whole number", "switch": "true or false", "map": "map of text to text",
    "cpu": "CPUs, as in 250m, 0.5 or 2", "bytes": "size, as in 128Mi or 2Gi", "bitrate": "bit rate, as in 5Mbps",
    "duration": "duration, as in 30s or 1m30s", "pause": "duration, as in 30s or 1m30s, or manual",
    "timeout": "duration, as in 30s or 1m30s",
    "grace": "duration, as in 30s or 1m30s", "age": "duration, as in 30d or 12h",
    "port": "port number or name", "seconds": "whole number of seconds",
    "scalar_string": "text or number", "mode": "file mode, as in 0644",
    "json": "any value", "names": "text, or list of texts", "expression": "CEL expression",
}  # fmt: skip
_WRITERS: Final[Mapping[str, Callable[[int], str]]] = {
    "cpu": quantity.format_cpu, "bytes": quantity.format_bytes, "duration": quantity.format_duration,
    "bitrate": quantity.format_bitrate, "pause": quantity.format_pause, "grace": quantity.format_grace,
    "timeout": quantity.format_timeout,
    "age": quantity.format_age,
}  # fmt: skip


def type_words(kind: Type) -> str:
    """Returns a field type's name for display, such as `list of objects` or its choices."""
    if kind.kind == "list":
        assert kind.item is not None
        return "list of objects" if kind.item.kind == "object" else "list of texts"
    if kind.kind == "choice":
        return " | ".join(member.value for member in kind.cls)
    return "object" if kind.kind == "object" else _WORDS[kind.kind]


def _complete() -> list[str]:
    """Returns all field paths, for shell completion."""
    return list(paths())


@command("explain")
def explain(
    app: App,
    *,
    words: Annotated[
        tuple[str, ...], typer.Argument(metavar="[FIELD.PATH] | placement WORKLOAD[/REPLICA]", autocompletion=_complete)
    ] = (),
    recursive: Annotated[bool, typer.Option("--recursive", help="Show all nested fields.")] = False,
    format: Annotated[
        str, typer.Option("-o", "--output", metavar="FORMAT", help="For a placement: table, json or yaml.")
    ] = "table",
) -> None:
    """Explain a manifest field or a placement.

    For a workload, `explain placement` shows where one more replica would be placed now: why each node was filtered
    out, the score terms of the best nodes and, if none fits, single changes that would make one fit.

    \b
    cloudlessctl explain workload
    cloudlessctl explain spec.containers.livenessProbe
    cloudlessctl explain policy.spec.rules
    cloudlessctl explain secret
    cloudlessctl explain placement web
    cloudlessctl explain placement web/web-x7k2p
    """
    if words and words[0] == "placement" and len(words) > 1:
        from cloudless.ctl.commands.placement import explain_placement

        explain_placement(app, words[1:], format)
        return
    if len(words) > 1:
        raise usage(f"expected one field, got {len(words)}", "name one: cloudlessctl explain spec.containers")
    path = words[0] if words else ""
    path = re.sub(r"\[[^\]]*\]", "", path)
    document, below = _split(path)
    if "spec" not in field_types(document):
        _explain_flat(app, document, below)
        return
    if not below:
        _print_overview(app, document, recursive)
        return
    path = _prefix(document) + below
    cls, field = resolve(path)
    if field is None:
        app.print(f"{path}  <object>\n    {document.field_docs[below]}\n")
        _print_fields(app, cls, path, 0, recursive)
        return
    app.print(_line(cls, field, path, "", path))
    inner = inner_class(field.type)
    if inner is not None:
        app.print()
        _print_fields(app, inner, path, 0, recursive)


def _explain_flat(app: App, document: type[Document], field: str) -> None:
    """Prints the documentation of a kind without a spec, which has only top-level fields."""
    docs = document.field_docs
    if field and field not in docs:
        raise _unknown(field, list(docs), document.kind.singular)
    if not field:
        app.print(f"apiVersion: {schema.API_VERSION}\nkind: {document.kind.name}\n")
    for name in [field] if field else docs:
        app.print(f"{name}  <{'text' if field_types(document).get(name) is str else 'object'}>\n    {docs[name]}")


def _split(path: str) -> tuple[type[Document], str]:
    """Returns the kind that a path starts with, by default Workload, and the rest of the path."""
    word, _, below = path.partition(".")
    return (_CLASSES[word.lower()], below) if word.lower() in _CLASSES else (Manifest, path)


def _prefix(document: type[Document]) -> str:
    """Returns the field path prefix `KIND.` of a document class, or nothing for `Manifest`."""
    return "" if document is Manifest else f"{document.kind.singular}."


def _roots(document: type[Document]) -> dict[str, object]:
    """Returns the dataclasses of `metadata` and `spec` by name, or nothing for a kind without a spec."""
    types = field_types(document)
    return {name: types[name] for name in document.field_docs} if "spec" in types else {}


def _print_overview(app: App, document: type[Document], recursive: bool) -> None:
    """Prints the kind's top-level fields with their docs, and all nested ones if recursive."""
    app.print(f"apiVersion: {schema.API_VERSION}\nkind: {document.kind.name}\n")
    for name, cls in _roots(document).items():
        app.print(f"{name}  <object>\n    {document.field_docs[name]}")
        if recursive:
            _print_fields(app, cls, _prefix(document) + name, 1, recursive)


def _print_fields(app: App, cls: Any, path: str, depth: int, recursive: bool) -> None:
    """Prints the class's fields at this indentation, recursively if asked, and its unsupported keys."""
    indent = "    " * depth
    for field in schema.fields(cls):
        app.print(_line(cls, field, f"{path}.{field.key}", indent))
        inner = inner_class(field.type)
        if recursive and inner not in (None, cls):  # steps contain steps
            _print_fields(app, inner, f"{path}.{field.key}", depth + 1, recursive)
    for key in schema.UNSUPPORTED.get(cls, ()):
        app.print(f"{indent}{key}  (not supported by this version)")


def _line(cls: Any, field: Field, path: str, indent: str, shown: str = "") -> str:
    """Returns a field's name, type and default, with its description on a second line."""
    default = default_of(path, field)
    text = f"{indent}{shown or field.key}  <{type_words(field.type)}>"
    if default:
        text += f"  default: {default}"
    return f"{text}\n{indent}    {DOCS[cls][field.attribute]}"


def inner_class(kind: Type) -> object:
    """Returns the dataclass of an object type or of a list's items, or None for any other type."""
    if kind.kind == "object":
        return kind.cls
    if kind.kind == "list" and kind.item is not None and kind.item.kind == "object":
        return kind.item.cls
    return None


def resolve(path: str) -> tuple[object, Field | None]:
    """Returns the dataclass that holds a field, and the field. Raises NotFound with a suggestion.

    For `metadata` and `spec`, it returns the class itself and None.
    """
    document, rest = _split(path)
    words, roots = rest.split("."), _roots(document)
    if words[0] not in roots:
        raise _unknown(words[0], list(roots), "")
    cls, field = roots[words[0]], None
    for depth, word in enumerate(words[1:], start=1):
        if field is not None:
            cls = inner_class(field.type)
            if cls is None:
                raise NotFound(f"{'.'.join(words[:depth])} has no fields")
        by_name = {name: item for item in schema.fields(cls) for name in (item.key, item.snake)}
        field = by_name.get(word)
        if field is None:
            raise _unknown(word, [item.key for item in schema.fields(cls)], ".".join(words[:depth]))
    return cls, field


def _unknown(word: str, known: list[str], parent: str) -> NotFound:
    """Returns the NotFound error for an unknown field, suggesting a close or the known names."""
    close = difflib.get_close_matches(word, known, n=1, cutoff=0.6)
    remedy = f"did you mean {close[0]!r}?" if close else f"it has {', '.join(known)}"
    return NotFound(f"{parent or 'a manifest'} has no field {word!r}", reason="FieldNotFound", remedy=remedy)


def default_of(path: str, field: Field) -> str:
    """Returns the default that the coordinator fills in, as a manifest writes it, or "" if there is none."""
    value = _defaults().get(path)
    if value in (None, 0, "", (), False) or field.type.kind in ("object", "list", "map"):
        return ""
    if field.type.kind == "seconds":
        return str(value // 1000)
    return _WRITERS[field.type.kind](value) if field.type.kind in _WRITERS else str(value)


def _defaults() -> dict[str, Any]:
    """Returns the default of each path, taken from a workload in which all optional fields are omitted."""
    found: dict[str, Any] = {}
    probe = Probe(http=HttpProbe())
    container = Container(ports=(ContainerPort(),), startup_probe=probe, liveness_probe=probe, readiness_probe=probe)
    placement = Placement(tolerations=(Toleration(),), anti_affinity=(AntiAffinity(),), spread=(SpreadConstraint(),))
    metadata, spec = defaults.apply(
        Metadata(), replace(defaults.STARTING_SPEC, containers=(container,), placement=placement)
    )
    _collect(metadata, "metadata", found)
    _collect(spec, "spec", found)
    return found


def _collect(value: object, path: str, found: dict[str, object]) -> None:
    """Adds the value of every nested field to `found`, by its path."""
    cls: Any = type(value)
    for field in schema.fields(cls):
        here = f"{path}.{field.key}"
        item = getattr(value, field.attribute)
        found[here] = item
        inner = inner_class(field.type)
        if inner is not None and item:
            _collect(item[0] if isinstance(item, tuple) else item, here, found)


def paths() -> list[str]:
    """Returns the dotted path of every manifest field."""

    def below(cls: object, path: str) -> list[str]:
        """Returns the path and the dotted paths of all fields nested below it."""
        found = [path]
        for field in schema.fields(cls):
            here = f"{path}.{field.key}"
            inner = inner_class(field.type)
            found += [here] if inner in (None, cls) else below(inner, here)
        return found

    roots = [(cls, _prefix(document) + name) for document in CLASSES.values() for name, cls in _roots(document).items()]
    return [path for cls, root in roots for path in below(cls, root)]
