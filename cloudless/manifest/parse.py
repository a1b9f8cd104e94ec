"""Files of manifests to workloads, policies, secrets, services and nodes: all, or every problem that any has."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from typing import Any, Final, TypeVar

from cloudless.core import defaults, quantity, validation
from cloudless.core.namespace_spec import NamespaceSpec, validate_namespace
from cloudless.core.node_spec import NodeSpec, validate_node
from cloudless.core.policy import PolicySpec
from cloudless.core.policy_rules import validate_policy
from cloudless.core.service import ServiceSpec
from cloudless.core.service_rules import validate_service
from cloudless.core.spec import NO_RETRIES, Metadata, WorkloadSpec
from cloudless.core.violations import Violation
from cloudless.manifest import schema, secrets
from cloudless.manifest.decode import Decoder, describe, suggest
from cloudless.manifest.documents import (
    WORDS,
    AnyManifest,
    Manifest,
    NamespaceManifest,
    NodeManifest,
    Parsed,
    PolicyManifest,
    SecretManifest,
    ServiceManifest,
)
from cloudless.manifest.loader import Mapping, Node, Scalar, load
from cloudless.manifest.problem import Problem

S = TypeVar("S")

_UNITS: Final[tuple[tuple[str, Callable[[Any], str]], ...]] = (  # how attributes end, and how they are written
    ("_ms", quantity.format_duration),
    ("_millis", quantity.format_cpu),
    ("_bytes", quantity.format_bytes),
    ("_bps", quantity.format_bitrate),
)
_HEADER: Final = ("apiVersion", "kind", "metadata", "spec", "status")
_PROBLEMS_MAX: Final = 1000  # of one file. Aliases can repeat a mistake so often that explaining each takes minutes.


class _TooManyProblems(Exception):
    """The rest of a file is not read."""


class _BoundedDecoder(Decoder):
    """Raises _TooManyProblems instead of reporting more than `problems_max`."""

    def __init__(self, file: str, problems_max: int) -> None:
        super().__init__(file)
        self._problems_max = problems_max

    def report(self, path: str, message: str, remedy: str = "", *, at: tuple[int, int] | None = None) -> None:
        if len(self.problems) >= self._problems_max:
            raise _TooManyProblems
        super().report(path, message, remedy, at=at)


@dataclass(frozen=True, slots=True)
class Source:
    """A file's name, for messages, and its content."""

    name: str
    data: bytes | str


def parse(sources: Iterable[Source], *, namespace: str = defaults.NAMESPACE) -> Parsed:
    """What all documents of all sources say; `namespace` is that of workloads, secrets and services which state none.

    Never raises. Nothing should be applied when there are problems: they are sorted by place within a file, files
    in the order given.
    """
    found_here: list[AnyManifest | NamespaceManifest] = []
    problems: list[Problem] = []
    seen: dict[tuple[type, str, str], AnyManifest] = {}
    files = [(source.name, *load(source.data, source.name)) for source in sources]
    if any(_is_foreign(document) for _, documents, _ in files for document in documents):
        from cloudless.manifest import (
            foreign,
        )  # most files are ours: what follows takes milliseconds of a command's start

        files = foreign.translated(files, namespace)
    for file, documents, found in files:
        for document in documents:
            decoder = _BoundedDecoder(file, _PROBLEMS_MAX - len(found))
            try:
                manifest, more = _document(decoder, document, file, namespace)
            except _TooManyProblems:
                what = f"the file has more than {_PROBLEMS_MAX} problems, and the rest of it was not read"
                found += [*decoder.problems, Problem(file, 0, 0, "", what, "correct these first")]
                break
            found += more
            if manifest is None:
                continue
            found_here.append(manifest)
            if isinstance(manifest, NamespaceManifest):
                continue  # each file may name the one that it is about
            first = seen.setdefault((type(manifest), *manifest.key), manifest)
            if first is not manifest and manifest.metadata.name:
                what = (
                    f"{WORDS[type(manifest)]}/{manifest.metadata.name} is already defined in {first.file}:{first.line}"
                )
                remedy = "rename one of the two"
                found.append(Problem(file, manifest.line, 1, "metadata.name", what, remedy))
        problems += sorted(found)
    workloads = tuple(each for each in found_here if isinstance(each, Manifest))
    policies = tuple(each for each in found_here if isinstance(each, PolicyManifest))
    found_secrets = tuple(each for each in found_here if isinstance(each, SecretManifest))
    services = tuple(each for each in found_here if isinstance(each, ServiceManifest))
    nodes = tuple(each for each in found_here if isinstance(each, NodeManifest))
    namespaces = tuple(each for each in found_here if isinstance(each, NamespaceManifest))
    return Parsed(workloads, tuple(problems), policies, found_secrets, services, nodes, namespaces)


def _is_foreign(root: Node) -> bool:
    """Whether this is a manifest of Kubernetes, or a Compose file."""
    if not isinstance(root, Mapping):
        return False
    is_compose = "services" in root.items and "kind" not in root.items
    return is_compose or schema.is_kubernetes(_word(root, "apiVersion"), _word(root, "kind"))


def _document(
    decoder: Decoder, root: Node, file: str, namespace: str
) -> tuple[AnyManifest | NamespaceManifest | None, list[Problem]]:
    decoder.positions[""] = (root.line, root.column)
    if not isinstance(root, Mapping):
        remedy = "write apiVersion, kind, metadata and spec"
        decoder.report("", f"expected a manifest, got {describe(root)}", remedy)
        return None, decoder.problems
    decoder.positions |= root.keys
    if not _header(decoder, root):
        return None, decoder.problems
    if _word(root, "kind") == "Namespace":
        metadata, none = _read(decoder, root, NamespaceSpec())
        _report(decoder, validate_namespace(metadata), _found(decoder))
        return NamespaceManifest(file, root.line, metadata, none), decoder.problems
    if _word(root, "kind") == "Node":
        metadata, settings = _read(decoder, root, NodeSpec())
        _report(decoder, validate_node(metadata, settings), _found(decoder))
        return NodeManifest(file, root.line, metadata, settings), decoder.problems
    if _word(root, "kind") == "Secret":
        metadata, kind, data = secrets.read(decoder, root, namespace)
        return SecretManifest(file, root.line, metadata, kind, data), decoder.problems
    if _word(root, "kind") == "Policy":
        metadata, policy = _read(decoder, root, PolicySpec())
        _report(decoder, validate_policy(metadata, policy), _found(decoder))
        return PolicyManifest(file, root.line, metadata, policy), decoder.problems
    if _word(root, "kind") == "Service":
        metadata, service = _read(decoder, root, ServiceSpec())
        if not metadata.namespace:
            metadata = replace(metadata, namespace=namespace)
        _report(decoder, validate_service(metadata, service), _found(decoder))
        return ServiceManifest(file, root.line, metadata, service), decoder.problems
    metadata, spec = Metadata(), defaults.STARTING_SPEC
    for key, node in root.items.items():
        if key == "metadata":
            metadata = decoder.object(Metadata, node, key)
        elif key == "spec":
            spec = decoder.object(WorkloadSpec, node, key, base=spec)
        elif key not in _HEADER:
            decoder.report(key, f"unknown field {key[:60]!r}", suggest(key, list(_HEADER[:-1]), "it has "))
    if not metadata.namespace:
        metadata = replace(metadata, namespace=namespace)
    _judge(decoder, metadata, spec)
    return Manifest(file, root.line, metadata, spec), decoder.problems


def _read(decoder: Decoder, root: Mapping, spec: S) -> tuple[Metadata, S]:
    """What a document without defaults says; `spec` is an empty one of its kind."""
    metadata = Metadata()
    for key, node in root.items.items():
        if key == "metadata":
            metadata = decoder.object(Metadata, node, key)
        elif key == "spec":
            spec = decoder.object(type(spec), node, key)
        elif key not in _HEADER:
            decoder.report(key, f"unknown field {key[:60]!r}", suggest(key, list(_HEADER[:-1]), "it has "))
    return metadata, spec


def _found(decoder: Decoder) -> list[str]:
    return [problem.path for problem in decoder.problems]


def _report(decoder: Decoder, violations: Iterable[Violation], found: list[str]) -> None:
    """Adds what validation finds, except where reading already found something."""
    for violation in violations:
        covered = violation.path in decoder.suggested or any(
            _within(violation.path, path) or _within(path, violation.path) for path in found
        )
        if not covered:
            decoder.report(violation.path, violation.message, violation.remedy)


def _header(decoder: Decoder, root: Mapping) -> bool:
    """Whether the document says that it is a workload; reports what else it says."""
    kind = _word(root, "kind")
    version = _word(root, "apiVersion") or _word(root, "api_version")
    if kind in schema.LATER_KINDS:
        remedy = f"it reads kind {', '.join(schema.KINDS[:-1])} and {schema.KINDS[-1]}"
        decoder.report("kind", f"the kind {kind} is not supported by this version", remedy)
        return False
    if not kind:
        decoder.report("kind", "the kind is missing", "write kind: Workload")
    elif kind not in schema.KINDS:
        decoder.report("kind", f"unknown kind {kind[:60]!r}", suggest(kind, list(schema.KINDS), "use "))
    if not version:
        decoder.report("apiVersion", "the apiVersion is missing", f"write apiVersion: {schema.API_VERSION}")
    elif version != schema.API_VERSION:
        decoder.report("apiVersion", f"unknown apiVersion {version[:60]!r}", f"write {schema.API_VERSION}")
    root.items.pop("api_version", None)
    return not kind or kind in schema.KINDS


def _word(root: Mapping, key: str) -> str:
    node = root.items.get(key)
    if not isinstance(node, Scalar):
        return describe(node) if node is not None else ""
    return "" if node.kind == "null" else node.text


def _judge(decoder: Decoder, metadata: Metadata, spec: WorkloadSpec) -> None:
    found = _found(decoder)
    _, filled = defaults.apply(metadata, spec)
    for attributes, path in decoder.zeros:
        value = _at(filled, attributes)
        if value:
            _zero(decoder, path, str(attributes[-1]), value)
    _report(decoder, validation.validate(metadata, filled), found)


def _within(path: str, outer: str) -> bool:
    return path.startswith(outer) and path[len(outer) : len(outer) + 1] in ("", ".", "[")


def _at(value: Any, attributes: tuple[str | int, ...]) -> Any:
    for attribute in attributes:
        if isinstance(attribute, int):
            value = value[attribute] if attribute < len(value) else None
        else:
            value = getattr(value, attribute, None)
    return value


def _zero(decoder: Decoder, path: str, attribute: str, value: object) -> None:
    """A zero that reads as "not stated" would silently become the default: refuse it instead."""
    if path == "spec.rollout.maxSurge":
        decoder.report(path, "maxSurge and maxUnavailable cannot both be 0", "raise one of the two")
        return
    write = next((write for unit, write in _UNITS if attribute.endswith(unit)), str)
    if attribute == "offline_grace_ms":
        write = quantity.format_grace
    remedy = f"leave it out for the default of {write(value)}, or raise it"
    if path == "spec.restartPolicy.maxRetries":
        remedy = f"write {NO_RETRIES} for none; the default is {value}"
    decoder.report(path, "0 cannot be asked for here", remedy)
