"""Accepts YAML manifests instead of JSON in a request body (`Content-Type: application/yaml`)."""

import json
from collections.abc import Sequence
from typing import Any, Final

from google.protobuf.message import Message

from cloudless.api.v1 import convert
from cloudless.core.rules import defaults
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.errors import InvalidArgument
from cloudless.manifest import Parsed, Source, parse
from cloudless.manifest.config_inlining import ConfigInliner
from cloudless.resources.configmap.manifest import ConfigMapManifest
from cloudless.resources.document import Document
from cloudless.resources.service.manifest import ServiceManifest

YAML: Final = frozenset({"application/yaml", "application/x-yaml", "text/yaml"})
_PROBLEMS_SHOWN: Final = 10
_WARNING_LENGTH_MAX: Final = 300
_FIELD: Final = "workloads"


def fill_manifests(
    message: Message, body: bytes, parameters: Sequence[tuple[str, str]], warnings: list[str]
) -> list[tuple[str, str]]:
    """Fills a request from manifests as `fill_workloads` does, but also handles the request that takes one workflow."""
    if message.DESCRIPTOR.name != "PutWorkflowRequest":
        return fill_workloads(message, body, parameters, warnings)
    parsed = _parsed(body, parameters)
    if parsed.manifests or [other.kind.name for other in parsed.others] != ["Workflow"]:
        raise InvalidArgument("the body must be one Workflow manifest", reason="BadManifest")
    request: Any = message
    workflow: Any = parsed.others[0]
    convert.fill(workflow.metadata, request.metadata)
    convert.fill(workflow.spec, request.spec)
    warnings += map(str, parsed.warnings)
    return list(parameters)


def _parsed(body: bytes, parameters: Sequence[tuple[str, str]]) -> Parsed:
    """Parses the body as manifests, and raises `BadManifest` with the problems if there are any."""
    namespace = next((text for name, text in parameters if name == "namespace"), defaults.NAMESPACE)
    parsed = parse([Source("body", body)], namespace=namespace)
    problems = [str(problem) for problem in parsed.problems[:_PROBLEMS_SHOWN]]
    if len(parsed.problems) > _PROBLEMS_SHOWN:
        problems.append(f"... and {len(parsed.problems) - _PROBLEMS_SHOWN} more")
    if problems:
        raise InvalidArgument("\n".join(problems), reason="BadManifest")
    return parsed


def fill_workloads(
    message: Message, body: bytes, parameters: Sequence[tuple[str, str]], warnings: list[str] | None = None
) -> list[tuple[str, str]]:
    """Fills a request's `workloads` from all documents. Returns the parameters other than `namespace`, which is the
    default for manifests that specify no namespace. Adds to `warnings`. Raises InvalidArgument (`BadManifest`) with
    every problem and its line."""
    if _FIELD not in message.DESCRIPTOR.fields_by_name:
        raise InvalidArgument(
            f"{message.DESCRIPTOR.name} does not accept manifests",
            reason="BadManifest",
            remedy="send JSON, or post them to /v1/workloads:apply",
        )
    parsed = _parsed(body, parameters)
    inliner = ConfigInliner(parsed.of(ConfigMapManifest))
    specs = [inliner.inlined(manifest.metadata.namespace, manifest.spec) for manifest in parsed.manifests]
    names = [other for other in parsed.others if _only_names_a_workload(other)]
    others = [doc for doc in parsed.others if not (isinstance(doc, ConfigMapManifest) or _only_names_a_workload(doc))]
    if lines := [other.line for other in (*others, *inliner.unused.values(), *inliner.incomplete.values())]:
        problem, remedy = "only workloads are accepted here", "send it to its own route, or use `cloudlessctl apply`"
        raise InvalidArgument(f"body:{min(lines)}: {problem}", reason="BadManifest", remedy=remedy)
    if not parsed.manifests:
        raise InvalidArgument("the body contains no manifest", reason="BadManifest")
    rows: Any = getattr(message, _FIELD)
    for manifest, spec in zip(parsed.manifests, specs, strict=True):
        row = rows.add()
        convert.fill(manifest.metadata, row.metadata)
        convert.fill(spec, row.spec)
    if warnings is not None:
        warnings += map(str, parsed.warnings)
        warnings += [f"body:{doc.line}: {doc.metadata.name} gets no DNS name from this call" for doc in names]
    return [(name, text) for name, text in parameters if name != "namespace"]


def _only_names_a_workload(document: Document) -> bool:
    """Returns whether this is the name-only service of a Compose service without ports, accepted for compatibility."""
    is_compose = COMPOSE_SERVICE in document.metadata.labels
    return is_compose and isinstance(document, ServiceManifest) and not document.spec.ports


def warning_headers(warnings: Sequence[str]) -> list[tuple[str, str]]:
    """Formats warnings as the Kubernetes API does (RFC 7234, section 5.5)."""
    shown = [warning[:_WARNING_LENGTH_MAX] for warning in warnings[:_PROBLEMS_SHOWN]]
    if len(warnings) > len(shown):
        shown.append(f"... and {len(warnings) - len(shown)} more")
    return [("Warning", f"299 - {json.dumps(warning)}") for warning in shown]
