"""Accepts YAML manifests instead of JSON in a request body (`Content-Type: application/yaml`)."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from google.protobuf.message import Message

from cloudless.api.v1 import convert
from cloudless.core import defaults
from cloudless.errors import InvalidArgument
from cloudless.manifest import Source, parse

YAML: Final = frozenset({"application/yaml", "application/x-yaml", "text/yaml"})
_PROBLEMS_SHOWN: Final = 10
_FIELD: Final = "workloads"


def fill_workloads(message: Message, body: bytes, parameters: Sequence[tuple[str, str]]) -> list[tuple[str, str]]:
    """Writes the workloads of all documents into a request that takes some. Returns the parameters that are left:
    `namespace` is that of manifests which say none. Raises InvalidArgument (`BadManifest`) with every problem and its
    line."""
    if _FIELD not in message.DESCRIPTOR.fields_by_name:
        raise InvalidArgument(
            f"{message.DESCRIPTOR.name} does not accept manifests",
            reason="BadManifest",
            remedy="send JSON, or post them to /v1/workloads:apply",
        )
    namespace = next((text for name, text in parameters if name == "namespace"), defaults.NAMESPACE)
    parsed = parse([Source("body", body)], namespace=namespace)
    problems = [str(problem) for problem in parsed.problems[:_PROBLEMS_SHOWN]]
    if len(parsed.problems) > _PROBLEMS_SHOWN:
        problems.append(f"... and {len(parsed.problems) - _PROBLEMS_SHOWN} more")
    if problems:
        raise InvalidArgument("\n".join(problems), reason="BadManifest")
    if lines := [other.line for other in parsed.others]:
        raise InvalidArgument(f"body:{min(lines)}: only workloads are accepted here", reason="BadManifest")
    if not parsed.manifests:
        raise InvalidArgument("the body contains no manifest", reason="BadManifest")
    rows: Any = getattr(message, _FIELD)
    for manifest in parsed.manifests:
        row = rows.add()
        convert.fill(manifest.metadata, row.metadata)
        convert.fill(manifest.spec, row.spec)
    return [(name, text) for name, text in parameters if name != "namespace"]
