"""Defines the table columns and the description of config maps."""

import base64
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.times import age
from cloudless.ctl.resources import cells
from cloudless.ctl.resources.describe import block, metadata_lines, pair, rows
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import configmap_pb2

_PREVIEW_LENGTH_MAX: Final = 60


def _preview(text: str) -> str:
    """Returns the start of the text as one line, with control characters escaped."""
    shown = text[:_PREVIEW_LENGTH_MAX]
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in shown) + (
        "..." if shown != text else ""
    )


def _describe(app: App, config_map: configmap_pb2.ConfigMap) -> Iterator[str]:
    spec = config_map.spec
    yield from metadata_lines(config_map)
    yield pair("Immutable", "yes" if spec.immutable else "no")
    yield pair("Changed", f"{age(config_map.updated_at_ms, app.clock.now_ms())} ago")
    entries = [(key, f"{len(text.encode())} bytes", _preview(text)) for key, text in spec.data.items()]
    entries += [(key, f"{len(base64.b64decode(text))} bytes", "(binary)") for key, text in spec.binary_data.items()]
    yield from block("Data", rows(("KEY", "SIZE", "VALUE"), sorted(entries)))


def _size(size_bytes: int) -> str:
    return f"{size_bytes}B" if size_bytes < 2**10 else f"{size_bytes / 2**10:.0f}Ki"


STUB: Final = Stub(registered("ConfigMap"))
CONFIGMAP: Final = standard(
    STUB,
    (
        NAME_COLUMN,
        Column("KEYS", lambda item, _: str(len(item.spec.data) + len(item.spec.binary_data))),
        Column("SIZE", lambda item, _: _size(item.size_bytes)),
        AGE_COLUMN,
        Column("IMMUTABLE", lambda item, _: "yes" if item.spec.immutable else "no", wide=True),
        Column("LABELS", lambda item, _: cells.labels(item.metadata.labels), wide=True),
    ),
    describe=_describe,
)
