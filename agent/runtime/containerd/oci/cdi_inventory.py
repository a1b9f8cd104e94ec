"""Finds the distinct devices among the names of the CDI files.

CDI has no notion of identity: NVIDIA's tool lists each GPU by index and by UUID, and again under `all`. So names with
the same device files are one device, and a name that has all files of another name, and more, is a group.
"""

import contextlib
from collections.abc import Iterator, Mapping, Sequence
from itertools import accumulate
from pathlib import Path
from typing import Final

from cloudless.agent.runtime.containerd.oci import cdi
from cloudless.core.model import CdiDevice
from cloudless.core.nodes.gpus import kind_of
from cloudless.core.rules.host_access import CDI_NAME, DEVICES_MAX
from cloudless.core.syntax.quantity import QuantityError, parse_bytes

MODEL: Final = "cloudless.dev/model"  # annotations of a device
MEMORY: Final = "cloudless.dev/memory"
MODEL_LENGTH_MAX: Final = 80
_NAMES_MAX: Final = 512
_TEXT_MAX: Final = 24_000  # coordinators refuse a node whose description is too large


def inventory(directories: Sequence[Path], problems: list[str]) -> tuple[CdiDevice, ...]:
    """Returns the usable devices. Appends to `problems` why others are left out. Blocks."""
    known = cdi.definitions(directories, problems)
    parts: dict[str, frozenset[str]] = {}
    for name, ((path, file), *others) in list(known.items())[:_NAMES_MAX]:
        try:
            if others or not CDI_NAME.fullmatch(name):
                raise ValueError(f"it is also defined in {others[0][0]}" if others else "its name is not valid")
            cdi.edits_of(file.common)
            parts[name] = _parts(cdi.edits_of(file.devices[name])) or frozenset([name])
        except ValueError as error:
            problems.append(f"{path}: {name[:100]!r}: {error}")
    annotations = {name: known[name][0][1].annotations[name] for name in parts}
    found = [device for kind in sorted(set(map(kind_of, parts))) for device in _of_kind(kind, parts, annotations)]
    count = sum(size <= _TEXT_MAX for size in accumulate(len(ascii(device)) for device in found[:DEVICES_MAX]))
    if len(found) > count or len(known) > _NAMES_MAX:
        problems.append(f"only the first {count} devices and {_NAMES_MAX} names are counted")
    return tuple(found[:count])


def _parts(edits: cdi.Edits) -> frozenset[str]:
    """Returns the parts that identify a device: its files, or else its variables and mounts."""
    files = [node.get("hostPath") or node["path"] for node in edits.nodes]
    return frozenset(files or (*edits.env, *(f"mount {mount['hostPath']}" for mount in edits.mounts)))


def _of_kind(
    kind: str, parts: Mapping[str, frozenset[str]], annotations: Mapping[str, Mapping[str, str]]
) -> Iterator[CdiDevice]:
    """Yields the distinct devices of one kind, each with its aliases, files, model and memory."""
    everything = f"{kind}=all"
    names = [name for name in parts if kind_of(name) == kind and name != everything] or [everything]
    distinct = list(dict.fromkeys(parts[name] for name in names))
    units = [candidate for candidate in distinct if not any(other < candidate for other in distinct)]
    for unit in units:
        own_names = [name for name in names if parts[name] == unit]
        name = max(own_names, key=len)  # a UUID, unlike an index, means the same GPU after a reboot
        own = unit.difference(*(other for other in units if other is not unit)) or unit  # all of AMD's have /dev/kfd
        aliases = (alias for alias in parts if alias != name and (alias == everything or own & parts[alias]))
        stated = {key: value for own_name in own_names for key, value in annotations[own_name].items()}
        files = tuple(sorted(part for part in own if part.startswith("/") and part.isprintable()))
        yield CdiDevice(name, tuple(sorted(aliases)), files, model_text(stated.get(MODEL, "")), _memory_bytes(stated))


def model_text(text: str) -> str:
    """Returns a model name cut to the length limit, without unprintable characters."""
    return "".join(filter(str.isprintable, text[:MODEL_LENGTH_MAX])).strip()


def _memory_bytes(annotations: Mapping[str, str]) -> int:
    """Returns the device's annotated memory, at most 1 PiB, or 0 if it is missing or malformed."""
    with contextlib.suppress(QuantityError):
        return min(parse_bytes(annotations.get(MEMORY, "0")), 2**50)
    return 0
