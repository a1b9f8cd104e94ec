"""Parses manifest files into documents, and collects every problem in them."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import dataclass, replace
from itertools import islice
from typing import Final

from cloudless.core.rules import defaults, validation
from cloudless.core.spec import WorkloadSpec
from cloudless.core.syntax import saved_text
from cloudless.manifest import empty_values, schema
from cloudless.manifest.compose_files import is_compose, load_compose
from cloudless.manifest.decode import Decoder, describe, suggest
from cloudless.manifest.documents import CLASSES, Manifest, NamespaceManifest, Parsed
from cloudless.manifest.reader import DocumentReader, read_document
from cloudless.manifest.workstation import Workstation
from cloudless.resources.document import Document
from cloudless.yamlfile.loader import Mapping, Node, Scalar, load
from cloudless.yamlfile.problem import FileProblem

_XML: Final = re.compile(r"[\s\0\ufeff]*<\0?[?!A-Za-z]")  # XML may be UTF-16 without a byte order mark
_PROBLEMS_MAX: Final = 1000  # per file: aliases can repeat a mistake so often that explaining each takes minutes


class _TooManyProblems(Exception):
    """Signals that a file has too many problems, and that the rest of it is not read."""


class _BoundedDecoder(Decoder):
    """Raises _TooManyProblems instead of reporting more than `problems_max`."""

    def __init__(self, file: str, problems_max: int) -> None:
        super().__init__(file)
        self._problems_max = problems_max

    def report(self, path: str, message: str, remedy: str = "", *, at: tuple[int, int] | None = None) -> None:
        """Records a problem, or raises `_TooManyProblems` once the limit is reached."""
        if len(self.problems) >= self._problems_max:
            raise _TooManyProblems
        super().report(path, message, remedy, at=at)


@dataclass(frozen=True, slots=True)
class Source:
    """Holds a file's name, for messages and relative paths, and its content. Compose files are merged into one project
    only if they have the same `project`."""

    name: str
    data: bytes | str
    project: str = ""


def parse(
    sources: Iterable[Source], *, namespace: str = defaults.NAMESPACE, workstation: Workstation | None = None
) -> Parsed:
    """Parses every document of every source. `namespace` is the default for documents that need one. Compose files
    get their variables and further files from `workstation`; without one, neither is read.

    Raises only what `workstation.app_names` does. Apply nothing if there are problems; they are sorted by file, then by
    position.
    """
    sources = list(sources)
    if processes := [(source.name, source.data) for source in sources if _is_bpmn(source)]:
        from cloudless.manifest.bpmn_files import read_bpmn  # imported on demand, as `foreign` is

        parsed = parse(
            [source for source in sources if not _is_bpmn(source)], namespace=namespace, workstation=workstation
        )
        workflows, problems = read_bpmn(processes, namespace)
        written = {(document.kind, document.key): document for document in parsed.rest}
        for workflow in workflows:
            if (first := written.get((workflow.kind, workflow.key))) is not None:
                what = f"workflow/{workflow.metadata.name} is already defined in {first.file}:{first.line}"
                problems.append(FileProblem(workflow.file, 0, 0, "", what, "rename one of the two"))
        return replace(parsed, rest=(*parsed.rest, *workflows), problems=(*parsed.problems, *problems))
    files = [(source.name, *_load(source)) for source in sources]
    if not any(_is_foreign(document) for _, documents, _ in files for document in documents):
        return _decoded(files, namespace)
    from cloudless.manifest import foreign  # imported on demand: it adds milliseconds to a command's start

    warnings: list[FileProblem] = []
    work, projects = foreign.LocalWork(), [source.project for source in sources]
    files = foreign.translated(files, namespace, warnings, workstation=workstation, projects=projects, work=work)
    parsed = _decoded(files, namespace, foreign.file_of, foreign.as_written, foreign.is_translated)
    parsed = replace(parsed, builds=tuple(work.builds), uploads=tuple(work.uploads), projects=tuple(work.projects))
    return replace(parsed, warnings=(*warnings, *parsed.warnings))


def _is_bpmn(source: Source) -> bool:
    """Returns whether a source is XML, or by its name a BPMN file, a DMN file or a form."""
    start = source.data[:64]
    text = saved_text.decode(start, "replace") if isinstance(start, bytes) else start
    return source.name.endswith((".bpmn", ".dmn", ".form")) or _XML.match(text) is not None


def _load(source: Source) -> tuple[list[Node], list[FileProblem]]:
    """Parses a source's YAML into documents and problems, with Compose's rules if it needs them."""
    documents, problems = load(source.data, source.name)
    if problems and documents and all(map(is_compose, documents)):
        return load_compose(source.data, source.name)
    return documents, problems


def _decoded(
    files: list[tuple[str, list[Node], list[FileProblem]]],
    namespace: str,
    file_of: Callable[[Node], str] = lambda _: "",
    as_written: Callable[[Node, list[FileProblem]], list[FileProblem]] = lambda _, problems: problems,
    is_translated: Callable[[Node], bool] = lambda _: False,
) -> Parsed:
    """Decodes and validates all documents, and reports duplicates. The callbacks map a translated document back to the
    user's file and fields."""
    parsed: list[Document] = []
    problems: list[FileProblem] = []
    warnings: list[FileProblem] = []
    seen: dict[tuple[type, str, str], Document] = {}
    for file, documents, found in files:
        for document in documents:
            decoder = _BoundedDecoder(file_of(document) or file, _PROBLEMS_MAX - len(found))
            try:
                manifest = _decode_document(decoder, document, namespace)
            except _TooManyProblems:
                what = f"the file has more than {_PROBLEMS_MAX} problems, and the rest of it was not read"
                found += [
                    *as_written(document, decoder.problems),
                    FileProblem(file, 0, 0, "", what, "correct these first"),
                ]
                break
            found += as_written(document, decoder.problems)
            if manifest is None:
                continue
            parsed.append(manifest)
            # In Kubernetes and Compose, empty text and lists are the usual way to leave a field out.
            replaced = empty_values.warnings(decoder, manifest, only_numbers=is_translated(document))
            warnings += as_written(document, list(islice(replaced, max(0, _PROBLEMS_MAX - len(warnings)))))
            if isinstance(manifest, NamespaceManifest):
                continue  # several files may declare the same namespace
            first = seen.setdefault((type(manifest), *manifest.key), manifest)
            if first is not manifest and manifest.metadata.name:
                what = (
                    f"{manifest.kind.singular}/{manifest.metadata.name} is already defined in {first.file}:{first.line}"
                )
                twice = FileProblem(file, manifest.line, 1, "metadata.name", what, "rename one of the two")
                found += as_written(document, [twice])
        problems += sorted(set(found))
    return replace(Parsed.from_documents(parsed, problems), warnings=tuple(warnings))


def _is_foreign(root: Node) -> bool:
    """Returns whether a document is a Kubernetes manifest or a Compose file."""
    if not isinstance(root, Mapping):
        return False
    return is_compose(root) or schema.is_kubernetes(_word(root, "apiVersion"), _word(root, "kind"))


def _decode_document(decoder: Decoder, root: Node, namespace: str) -> Document | None:
    """Decodes one YAML document by its kind, or reports why it is no manifest and returns None."""
    decoder.positions[""] = (root.line, root.column)
    if not isinstance(root, Mapping):
        remedy = "write apiVersion, kind, metadata and spec"
        decoder.report("", f"expected a manifest, got {describe(root)}", remedy)
        return None
    decoder.positions |= root.keys
    if not _header(decoder, root):
        return None
    cls = CLASSES.get(_word(root, "kind"), Manifest)
    return _workload(decoder, root, namespace) if cls is Manifest else read_document(cls, decoder, root, namespace)


def _header(decoder: Decoder, root: Mapping) -> bool:
    """Checks `kind` and `apiVersion`. Returns whether to go on; without a kind, the rest is read as a workload."""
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
    """Returns the text under `key`: "" if it is absent or null, and a description if it is not a scalar."""
    node = root.items.get(key)
    if not isinstance(node, Scalar):
        return describe(node) if node is not None else ""
    return "" if node.kind == "null" else node.text


def _workload(decoder: Decoder, root: Mapping, namespace: str) -> Manifest:
    """Decodes a workload, validates it with its defaults filled in, and refuses zeros that would silently get a
    default."""
    reader = DocumentReader(Manifest, decoder, root, namespace)
    metadata, spec = reader.metadata(), reader.spec(WorkloadSpec, defaults.STARTING_SPEC)
    _, filled = defaults.apply(metadata, spec)
    violations = reader.uncovered(validation.validate(metadata, filled))
    empty_values.refuse_zeros(decoder, filled)
    for violation in violations:
        decoder.report(violation.path, violation.message, violation.remedy)
    return Manifest(decoder.file, int(root.line), metadata, spec)
