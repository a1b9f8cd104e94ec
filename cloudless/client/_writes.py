"""Creates and updates resources, from manifests or domain objects."""

from __future__ import annotations

import dataclasses
import json
import os
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, TypeAlias, TypeVar

from cloudless import errors
from cloudless.api.v1 import convert
from cloudless.client._calls.rpcs import call, rpcs
from cloudless.client._calls.steps import Call, Steps
from cloudless.client._collection import Collection
from cloudless.client._manifests import check_schemas, workload_batches
from cloudless.client._results import Applied
from cloudless.errors import InvalidArgument
from cloudless.request_size import check_request_size
from cloudless.resources import NAMESPACE, NODE, WORKLOAD
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.resources.document import Document

T = TypeVar("T")
Manifests: TypeAlias = "str | bytes | os.PathLike[str] | Mapping[str, Any]"

_PROBLEMS_SHOWN: Final = 20
_NOTHING: Final = "; nothing was applied"
_USE_THE_CLI: Final = "apply it with `cloudlessctl apply -f`"


def read(manifests: Sequence[Manifests], namespace: str) -> list[Document]:
    """The documents in apply order. Raises InvalidArgument if any has a problem."""
    from cloudless.manifest import Source, parse
    from cloudless.manifest.compose_files import is_compose
    from cloudless.yamlfile.loader import load

    sources = [Source(*_content(each, number)) for number, each in enumerate(manifests, 1)]
    for source in sources:
        text = source.data if isinstance(source.data, str) else source.data.decode("latin-1")
        if "services" in text and any(map(is_compose, load(source.data, source.name)[0])):
            # It may read this machine's files and variables, and build images.
            raise InvalidArgument(f"{source.name} is a Compose file", reason="BadManifest", remedy=_USE_THE_CLI)
    parsed = parse(sources, namespace=namespace)
    if problems := parsed.problems:
        lines = "".join(f"\n  {problem}" for problem in problems[:_PROBLEMS_SHOWN])
        count = counted(len(problems), "problem")
        raise InvalidArgument(f"{count} in the manifests{_NOTHING}:{lines}", reason="BadManifest")
    for warning in parsed.warnings:
        warnings.warn(str(warning), stacklevel=3)
    if not parsed.documents and not parsed.warnings:
        raise InvalidArgument("there is no manifest to apply", reason="BadManifest")
    for document in parsed.documents:
        if document.kind is NODE:
            message = f"{document.file}:{document.line} is a Node manifest{_NOTHING}"
            raise InvalidArgument(message, reason="BadManifest", remedy=_USE_THE_CLI)
    return [document for document in parsed.documents if document.kind is not NAMESPACE]


def apply(documents: Sequence[Document], *, dry_run: bool, erase_data: bool = False) -> Steps[list[Applied]]:
    yield from check_coordinators(documents)
    calls = list(write_calls(documents, dry_run=dry_run, erase_data=erase_data))
    for _, each in calls:  # before the first write
        check_request_size(each.request)
    applied: list[Applied] = []
    for kind, each in calls:
        response = yield each
        if kind == WORKLOAD.name:
            _raise_refusals(response.outcomes)
            applied += [Applied(kind, done.namespace, done.name, done.changed) for done in response.outcomes]
        else:
            applied.append(Applied(kind, each.request.metadata.namespace, each.request.metadata.name, response.changed))
    return applied


def put(collection: Collection[T], resource: T) -> Steps[T]:
    from cloudless.manifest.documents import CLASSES

    kind = collection.kind
    given: Any = resource
    if not isinstance(resource, collection.cls):
        raise InvalidArgument(f"expected a {collection.cls.__name__}, got a {type(resource).__name__}")
    if not hasattr(given, "spec"):
        raise InvalidArgument(f"a {collection.cls.__name__} object does not hold its contents", remedy="use apply()")
    metadata = dataclasses.replace(given.metadata, namespace=collection.namespace_of(given.metadata.namespace))
    cls: Any = CLASSES[kind.name]
    document = cls("this request", 0, metadata, given.spec)
    if kind is WORKLOAD and not given.revision:  # only the batch call both creates and updates
        yield from apply([document], dry_run=False)
        return (yield from collection.get(metadata.name, metadata.namespace))
    return (yield from put_document(collection, document, revision=given.revision))


def put_document(collection: Collection[T], document: Document, *, revision: int = 0) -> Steps[T]:
    yield from check_coordinators([document])
    write = put_call(document, verb="Update" if document.kind is WORKLOAD else "Put")
    if revision:
        write.request.expected_revision = revision
    return collection.decode(getattr((yield write), document.kind.singular))


def _content(manifests: Manifests, number: int) -> tuple[str, str | bytes]:
    name = f"<manifest {number}>"
    if isinstance(manifests, str) and manifests.endswith((".yaml", ".yml", ".json")) and ":" not in manifests:
        raise InvalidArgument(f"{name} is a file name, but a string is read as YAML", remedy="pass a pathlib.Path")
    if isinstance(manifests, str | bytes):
        return name, manifests
    if isinstance(manifests, Mapping):
        try:
            return name, json.dumps(dict(manifests), ensure_ascii=False)
        except (TypeError, ValueError, RecursionError) as error:
            raise InvalidArgument(f"{name} is not JSON data: {error}", reason="BadManifest") from None
    path = Path(manifests)
    try:
        return str(path), path.read_bytes()
    except OSError as error:
        raise InvalidArgument(f"cannot read {path}: {error.strerror}", remedy="give the path of a file") from None


def check_coordinators(documents: Sequence[Document]) -> Steps[None]:
    if any(document.required_schema() for document in documents):
        members = (yield call("ListCoordinators")).coordinators
        check_schemas(members, documents, consequence=_NOTHING, program="client library")


def write_calls(
    documents: Sequence[Document], *, dry_run: bool, erase_data: bool = False
) -> Iterator[tuple[str, Call]]:
    for kind, group in groupby(documents, key=lambda document: document.kind):
        if kind is WORKLOAD:
            rpc = rpcs()["ApplyWorkloads"]
            batches = workload_batches(list(group), dry_run=dry_run, erase_data=erase_data)
            yield from ((kind.name, rpc.call(batch)) for batch in batches)
            continue
        for document in group:
            write = put_call(document)
            write.request.dry_run = dry_run
            yield kind.name, write


def put_call(document: Document, *, verb: str = "Put") -> Call:
    """A put request has a field for each field of the document."""
    values = {field.name: getattr(document, field.name) for field in dataclasses.fields(document)}
    del values["file"], values["line"]
    parts = {name: values.pop(name) for name in list(values) if dataclasses.is_dataclass(values[name])}
    write = call(f"{verb}{document.kind.name}", **values)
    for name, part in parts.items():
        convert.fill(part, getattr(write.request, name))
    return write


def _raise_refusals(outcomes: Iterable[Any]) -> None:
    """Raises the first refused workload's error, with the messages of the others."""
    if refused := [outcome for outcome in outcomes if outcome.error_code]:
        lines = [f"workload/{each.name}: {each.error_message or each.error_code}" for each in refused[:_PROBLEMS_SHOWN]]
        first = refused[0]
        raise errors.from_code(first.error_code, "\n".join(lines), reason=first.error_reason, remedy=first.error_remedy)
