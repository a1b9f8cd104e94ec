"""Defines the parser's result, and the document classes of workloads, nodes and namespaces.

The classes of registered kinds are in `cloudless.resources`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final, TypeVar

from cloudless.core.namespace_spec import NamespaceSpec, validate_namespace
from cloudless.core.node_spec import NodeSpec, validate_node
from cloudless.core.spec import WorkloadSpec
from cloudless.core.violations import Violation
from cloudless.manifest.compose_model import ComposeModel
from cloudless.manifest.local_work import DagImage, ImageBuild, VolumeUpload
from cloudless.resources import KINDS, NAMESPACE, NODE, WORKLOAD
from cloudless.resources.document import Document, document_class
from cloudless.yamlfile.problem import FileProblem

if TYPE_CHECKING:
    from cloudless.resources.policy.manifest import PolicyManifest
    from cloudless.resources.secret.manifest import SecretManifest
    from cloudless.resources.service.manifest import ServiceManifest

D = TypeVar("D", bound=Document)


@dataclass(frozen=True, slots=True)
class Manifest(Document):
    """Is the document of a workload."""

    spec: WorkloadSpec

    kind = WORKLOAD
    field_docs = {"metadata": "Names the workload.", "spec": "The desired containers, replica count and placement."}


@dataclass(frozen=True, slots=True)
class NodeManifest(Document):
    """Holds labels and taints to add to a node."""

    spec: NodeSpec

    kind = NODE
    field_docs = {
        "metadata": (
            "Names a node that has already joined, and sets labels on it. Labels not listed here are unchanged."
        ),
        "spec": "The node's taints.",
    }
    affects_placement = True

    def violations(self) -> Iterable[Violation]:
        return validate_node(self.metadata, self.spec)


@dataclass(frozen=True, slots=True)
class NamespaceManifest(Document):
    """Names a namespace. Applying it creates nothing: a namespace exists while it holds a resource."""

    spec: NamespaceSpec

    kind = NAMESPACE
    field_docs = {
        "metadata": (
            "Names the namespace. It does not have to be created: it exists as soon as it contains a resource."
        )
    }

    def violations(self) -> Iterable[Violation]:
        return validate_namespace(self.metadata)


class _Classes(Mapping[str, type[Document]]):
    """Imports a kind's package on first use, so that a command pays only for the kinds in its files."""

    _kinds: Final = {kind.name: kind for kind in (WORKLOAD, *KINDS, NODE, NAMESPACE)}

    def __init__(self) -> None:
        self._known: dict[str, type[Document]] = {c.kind.name: c for c in (Manifest, NodeManifest, NamespaceManifest)}

    def __getitem__(self, name: str) -> type[Document]:
        """Returns the document class of the named kind, which it looks up on first use and caches."""
        if name not in self._known:
            self._known[name] = document_class(self._kinds[name])
        return self._known[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._kinds)

    def __len__(self) -> int:
        return len(self._kinds)


CLASSES: Final[Mapping[str, type[Document]]] = _Classes()  # by a manifest's `kind:`

_FIELD_OF: Final[Mapping[str, str]] = {
    "Workload": "manifests",
    "Policy": "policies",
    "Secret": "secrets",
    "Service": "services",
    "Node": "nodes",
    "Namespace": "namespaces",
}


@dataclass(frozen=True, slots=True)
class Parsed:
    """Holds the documents of all files; read them with `documents` or `of`. `manifests` holds the workloads.

    Without `problems`, the documents are complete, valid as far as can be checked without a coordinator, and unique by
    kind, namespace and name (a namespace may be repeated).
    """

    manifests: tuple[Manifest, ...]
    problems: tuple[FileProblem, ...]
    policies: tuple[PolicyManifest, ...] = ()
    secrets: tuple[SecretManifest, ...] = ()
    services: tuple[ServiceManifest, ...] = ()
    nodes: tuple[NodeManifest, ...] = ()
    namespaces: tuple[NamespaceManifest, ...] = ()
    rest: tuple[Document, ...] = ()  # of kinds without a field above
    warnings: tuple[FileProblem, ...] = ()  # fields that were accepted but are ignored or changed, with the consequence
    builds: tuple[ImageBuild, ...] = ()
    uploads: tuple[VolumeUpload, ...] = ()
    projects: tuple[ComposeModel, ...] = field(default=(), compare=False)  # only with a workstation
    dags: tuple[DagImage, ...] = ()

    @classmethod
    def from_documents(cls, documents: Iterable[Document], problems: Iterable[FileProblem]) -> Parsed:
        """Returns a result with the documents sorted into its fields by kind, and with the problems."""
        fields: dict[str, list[Any]] = {"manifests": [], "problems": list(problems)}
        for document in documents:
            fields.setdefault(_FIELD_OF.get(document.kind.name, "rest"), []).append(document)
        return cls(**{name: tuple(values) for name, values in fields.items()})

    @property
    def documents(self) -> tuple[Document, ...]:
        """Returns every document in apply order, and within a kind in file order."""
        found = [document for name in (*_FIELD_OF.values(), "rest") for document in getattr(self, name)]
        return tuple(
            sorted(found, key=lambda document: (document.kind.apply_order, document.kind.name, document.rank()))
        )

    def of(self, cls: type[D]) -> tuple[D, ...]:
        """Returns the documents of one kind, in file order."""
        return tuple(document for document in self.documents if isinstance(document, cls))

    @property
    def others(self) -> tuple[Document, ...]:
        """Returns `documents` without workloads and namespaces."""
        return tuple(document for document in self.documents if document.kind not in (WORKLOAD, NAMESPACE))

    @property
    def every(self) -> tuple[Document, ...]:
        """Returns every document, workloads first."""
        return (*self.manifests, *self.others, *self.namespaces)
