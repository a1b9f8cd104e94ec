"""Keeps large XComs in the workspace. The step's output, and so the coordinators' log, has only their paths."""

from __future__ import annotations

import json
import os
import uuid
from pathlib import Path
from typing import Any

from .. import layout
from ..project_files import shared_directory

BYTES_MAX = 256 * 2**20
OUTPUT_BYTES_MAX = 240_000  # the engine takes 256 KiB
BUCKET_BYTES_MAX = 16_000_000  # a node stores 16 MiB
_RUN_BYTES = 200_000  # a task may get all outputs of its run as its input
_SMALL_BYTES = 200  # a reference would save nothing
_READ_IN_PLACE = "skipmixin_key"
_INSTEAD = "write the data to a file or a bucket, and pass its name"


class XComTooLarge(ValueError):
    pass


class XComGone(LookupError):
    pass


def size(value: object) -> int:
    """Returns the length of the value's encoded form."""
    return len(_encoded(value))


def share_bytes(tasks: int, instances: int) -> int:
    """Returns the space for one instance of a task in the outputs of its run."""
    return _RUN_BYTES // tasks // max(instances, 1)


def _encoded(value: object) -> bytes:
    """Returns a value as compact JSON in UTF-8."""
    return json.dumps(value, ensure_ascii=False, separators=(",", ":")).encode(errors="backslashreplace")


def _is_json(value: object) -> bool:
    """Returns whether the value has no NaN or Infinity. pandas writes NaN, which a step's output cannot hold."""
    try:
        json.dumps(value, allow_nan=False)
    except ValueError:
        return False
    return True


def fit(xcom: dict[str, Any], room_bytes: int, root: Path | None, run: int) -> None:
    """Replaces the largest values by references until the rest fits. `root` None: the task has no workspace."""
    for key in [key for key, value in xcom.items() if not _is_json(value)]:
        if root is None:
            del xcom[key]
            raise ValueError(f"the XCom {key} has NaN or Infinity, which needs the workspace; replace them by None")
        xcom[key] = stored(xcom[key], root, run)
    encoded = {key: _encoded(value) for key, value in xcom.items()}
    total = sum(map(len, encoded.values()))
    for key, data in sorted(encoded.items(), key=lambda item: -len(item[1])):
        if total <= room_bytes or len(data) <= _SMALL_BYTES:
            return
        if root is None or len(data) > BYTES_MAX:
            del xcom[key]
            raise XComTooLarge(_too_large_message(key, len(data), room_bytes if root is None else 0))
        if key != _READ_IN_PLACE:
            xcom[key], total = _written(data, root, run), total - len(data)


def stored(value: object, root: Path, run: int) -> dict[str, object]:
    """Writes the value to the workspace, and returns a reference for `value_of`."""
    return _written(_encoded(value), root, run)


def _written(data: bytes, root: Path, run: int) -> dict[str, object]:
    """Writes an XCom to a new file in the workspace, and returns the reference that replaces it."""
    path = f"xcoms/{run}/{uuid.uuid4().hex}.json"
    shared_directory((root / path).parent)
    with (root / path).open("wb") as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())
    return {layout.XCOM_KEY: path, "bytes": len(data)}


def _too_large_message(key: str, size_bytes: int, room_bytes: int) -> str:
    what = f"the XCom {key} has {size_bytes:,} bytes"
    if not room_bytes:
        return f"{what}, and the limit is {BYTES_MAX // 2**20} MiB; {_INSTEAD}"
    bucket = "" if room_bytes == BUCKET_BYTES_MAX else ", create the bucket `airflow` and apply again"
    return (
        f"{what}, and a task without the workspace can push {room_bytes:,} in all; "
        f"turn the workspace on with {layout.SETTING}=on in the config map `airflow`{bucket}, or {_INSTEAD}"
    )


def value_of(stored: Any, root: Path | None) -> Any:
    """Returns an XCom's value, from the workspace if `stored` is a reference. Raises XComGone."""
    if (path := layout.xcom_path(stored)) is None:
        return stored
    if root is None:
        remedy = 'give it executor_config={"cloudless": {"workspace": True}}'
        raise XComGone(f"the XCom is in the volume {layout.VOLUME}, which this task does not mount; {remedy}")
    try:
        return json.loads((root / path).read_bytes())
    except FileNotFoundError:
        cause = f"it was unused for {layout.KEPT_DAYS} days, or the volume was replaced"
        raise XComGone(f"the XCom is no longer in {layout.VOLUME}: {cause}; clear the task that pushed it") from None
