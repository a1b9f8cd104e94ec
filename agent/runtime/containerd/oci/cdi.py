"""Finds devices in the spec files of the Container Device Interface (cncf-tags/container-device-interface, SPEC.md).

The files belong to the node's owner, and are read at each start. A device in a later directory replaces an earlier
device of the same name. A duplicate name within one directory is an error.
"""

import json
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final

from cloudless.errors import FailedPrecondition

UNAVAILABLE: Final = "DeviceUnavailable"
FILE_BYTES_MAX: Final = 4 * 2**20
HOOKS: Final = ("prestart", "createRuntime", "createContainer", "startContainer", "poststart", "poststop")

# For each kind of entry: the type of each key, and the required keys. Lists hold strings.
_NODE: Final = {"path": str, "hostPath": str, "type": str, "permissions": str} | dict.fromkeys(
    ("major", "minor", "fileMode", "uid", "gid"), int
)
_MOUNT: Final = {"hostPath": str, "containerPath": str, "type": str, "options": list}
_HOOK: Final = {"hookName": str, "path": str, "args": list, "env": list, "timeout": int}
_EDITS: Final = ("env", "deviceNodes", "mounts", "hooks", "additionalGids")


@dataclass(frozen=True, slots=True)
class Edits:
    """Edits to a container, with the keys of the CDI specification."""

    env: tuple[str, ...] = ()
    nodes: tuple[Mapping[str, Any], ...] = ()
    mounts: tuple[Mapping[str, Any], ...] = ()
    hooks: tuple[Mapping[str, Any], ...] = ()
    groups: tuple[int, ...] = ()


@dataclass(frozen=True, slots=True)
class SpecFile:
    """Holds a CDI file. `common` applies once if any of its devices is used. The edits are checked only when needed."""

    common: Any
    devices: Mapping[str, Any]  # by full name
    annotations: Mapping[str, Mapping[str, str]]  # of each device


def definitions(directories: Sequence[Path], problems: list[str]) -> dict[str, list[tuple[Path, SpecFile]]]:
    """Returns the files that define each device name. Appends the unreadable ones to `problems`."""
    known: dict[str, list[tuple[Path, SpecFile]]] = {}
    for directory in directories:
        here: dict[str, list[tuple[Path, SpecFile]]] = {}
        for path, file in _files(directory, problems):
            for name in file.devices:
                here.setdefault(name, []).append((path, file))
        known |= here
    return known


def resolve(names: Sequence[str], directories: Sequence[Path]) -> list[Edits]:
    """Returns the edits for these devices, in the order in which they apply. Raises FailedPrecondition
    (DeviceUnavailable)."""
    problems: list[str] = []
    known = definitions(directories, problems)
    found, used = [], set()
    for name in names:
        if name not in known:
            skipped = f" (skipped {problems[0]})" if problems else ""
            raise FailedPrecondition(
                f"no CDI file in {' or '.join(map(str, directories))} defines the device {name}{skipped}",
                reason=UNAVAILABLE,
                remedy="generate one with the vendor's tool, such as `nvidia-ctk cdi generate`",
            )
        (path, file), *others = known[name]
        if others:
            what = f"the device {name} is defined in both {path} and {others[0][0]}"
            raise FailedPrecondition(what, reason=UNAVAILABLE, remedy="remove one of the two")
        try:
            found += [] if path in used else [edits_of(file.common)]
            found.append(edits_of(file.devices[name]))
        except ValueError as error:
            raise FailedPrecondition(f"cannot use the device {name} of {path}: {error}", reason=UNAVAILABLE) from None
        used.add(path)
    return found


def _files(directory: Path, problems: list[str]) -> Iterator[tuple[Path, SpecFile]]:
    """Yields the directory's parsed CDI files. A broken one goes to `problems`, and hides no other vendor's devices."""
    paths = [*directory.glob("*.json"), *directory.glob("*.yaml")] if os.path.isdir(directory) else []
    for path in sorted(paths):
        try:
            if not path.is_file():  # opening a pipe would block
                raise ValueError("it is not a regular file")
            with path.open("rb") as file:
                yield path, parse(file.read(FILE_BYTES_MAX + 1), is_json=path.suffix == ".json")
        except (OSError, ValueError) as error:
            problems.append(f"{path}: {error}")


def parse(data: bytes, *, is_json: bool) -> SpecFile:
    """Parses a CDI file in JSON or YAML. Raises ValueError."""
    import yaml

    if len(data) > FILE_BYTES_MAX:
        raise ValueError(f"it is larger than {FILE_BYTES_MAX} bytes")
    try:
        document = json.loads(data) if is_json else yaml.safe_load(data)
    except yaml.YAMLError, RecursionError, ValueError, OverflowError:
        raise ValueError(f"it is not valid {'JSON' if is_json else 'YAML'}") from None
    if not isinstance(document, dict) or not isinstance(kind := document.get("kind"), str):
        raise ValueError("it has no kind")
    if not document.get("cdiVersion"):
        raise ValueError("it has no cdiVersion")
    devices, annotations = {}, {}
    for device in _list(document, "devices", dict):
        if type(device.get("name")) not in (str, int):
            raise ValueError("a device has no name")
        name, stated = f"{kind}={device['name']}", device.get("annotations")
        devices[name] = device.get("containerEdits")
        annotations[name] = {k: v for k, v in stated.items() if isinstance(v, str)} if isinstance(stated, dict) else {}
    return SpecFile(document.get("containerEdits"), devices, annotations)


def edits_of(stated: Any) -> Edits:
    """Parses `containerEdits`. Raises ValueError, also for an unsupported kind of edit, which the device might need."""
    if not isinstance(stated := stated or {}, dict):
        raise ValueError("containerEdits is not a map")
    if unknown := [key for key, value in stated.items() if key not in _EDITS and value]:
        raise ValueError(f"the edit {unknown[0]!r:.40} is not supported")
    edits = Edits(
        env=tuple(_list(stated, "env", str)),
        nodes=_entries(stated, "deviceNodes", _NODE, required=("path",)),
        mounts=_entries(stated, "mounts", _MOUNT, required=("hostPath", "containerPath")),
        hooks=_entries(stated, "hooks", _HOOK, required=("hookName", "path")),
        groups=tuple(_list(stated, "additionalGids", int)),
    )
    if any(entry.find("=") < 1 for entry in edits.env):
        raise ValueError("an entry of env is not NAME=VALUE")
    if any(hook["hookName"] not in HOOKS for hook in edits.hooks):
        raise ValueError(f"a hookName is none of {', '.join(HOOKS)}")
    return edits


def _list(parent: Mapping[str, object], key: str, kind: type) -> list[Any]:
    """Returns the list under `key`; empty if it is unset. Raises ValueError unless all items are of type `kind`."""
    items = parent.get(key) or []
    if not isinstance(items, list) or any(type(item) is not kind for item in items):
        raise ValueError(f"{key} is not a list of {kind.__name__} values")
    return items


def _entries(
    parent: Mapping[str, Any], key: str, types: Mapping[str, type], *, required: Sequence[str]
) -> tuple[Mapping[str, object], ...]:
    """Returns the maps listed under `key`, with only their known keys. Raises ValueError for a wrong or missing
    value."""
    found = []
    for entry in _list(parent, key, dict):
        known = {name: entry[name] for name in types if entry.get(name) is not None}
        for name, value in known.items():
            if type(value) is not types[name]:
                raise ValueError(f"{name} in {key} has the wrong type")
            if isinstance(value, list):
                _list(known, name, str)
        if missing := [name for name in required if not known.get(name)]:
            raise ValueError(f"an entry of {key} has no {missing[0]}")
        found.append(known)
    return tuple(found)
