"""Formats the parts that the `describe` output of all types shares. These functions return lines and print nothing."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.core.syntax import quantity
from cloudless.ctl.output import table
from cloudless.ctl.resources.cells import rough_bytes, rough_cpu

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2

_LABEL_WIDTH: Final = 16
_COMMAND_WIDTH: Final = 100


def pair(label: str, value: object, indent: int = 0) -> str:
    """Formats `Label: value`. An empty label continues the previous value."""
    text = table.safe(value)
    return f"{' ' * indent}{label and label + ':':<{_LABEL_WIDTH - indent}} {text or '-'}".rstrip()


def block(title: str, lines: Iterable[str]) -> Iterator[str]:
    """Yields a titled, indented block; `Title: none` when it is empty."""
    body = list(lines)
    if not body:
        yield pair(title, "none")
        return
    yield f"{title}:"
    yield from (f"  {line}" for line in body)


def rows(header: Sequence[str], cells: Sequence[Sequence[object]]) -> list[str]:
    """Lays out the cells as table lines with "-" for empty ones, or returns nothing without any rows."""
    return table.layout(header, [[table.safe(cell) or "-" for cell in row] for row in cells]) if cells else []


def amounts(message: spec_pb2.ResourceAmounts) -> str:
    """Formats resource amounts as in `cpu 250m, memory 128Mi`, omitting zeros."""
    parts = []
    for key, write in (
        ("cpu_millis", rough_cpu),
        ("memory_bytes", rough_bytes),
        ("storage_bytes", rough_bytes),
        ("egress_bps", quantity.format_bitrate),
        ("pids", str),
    ):
        value = getattr(message, key)
        if value:
            parts.append(f"{key.partition('_')[0]} {write(value)}")
    return ", ".join(parts) or "none"


def command(words: Iterable[str]) -> str:
    """Formats a command on one line, shortened if it is a whole script."""
    text = " ".join(" ".join(words).split())
    return text if len(text) <= _COMMAND_WIDTH else text[: _COMMAND_WIDTH - 3] + "..."


def labels(values: Any) -> str:
    """Formats a mapping as sorted `key=value` pairs, or as "none"."""
    return ", ".join(f"{key}={value}" for key, value in sorted(values.items())) or "none"


def metadata_lines(item: Any) -> Iterator[str]:
    """Yields the first lines of a namespaced resource's description: name, namespace and labels."""
    yield pair("Name", item.metadata.name)
    yield pair("Namespace", item.metadata.namespace)
    yield pair("Labels", labels(item.metadata.labels))


def selector(message: Any) -> str:
    """Formats a LabelSelector as `-l` takes it; empty if it selects everything."""
    from cloudless.core.syntax.label_matching import describe_requirements

    terms = [f"{key}={value}" for key, value in sorted(message.match_labels.items())]
    return ",".join(filter(None, (*terms, describe_requirements(message.match_expressions))))


def fields(values: Mapping[str, Any]) -> Iterator[str]:
    """Yields the default description: one line for each field."""
    for key, value in values.items():
        yield pair(key, ", ".join(f"{k}={v}" for k, v in value.items()) if isinstance(value, dict) else value)
