"""Keeps Airflow's task and asset state stores in a config map."""

from __future__ import annotations

import hashlib
import json
import os
from typing import Any

from airflow.sdk.exceptions import ErrorType
from airflow.sdk.execution_time import comms

from .. import fabric

_NAME = "airflow-state"


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:24]


def answer(request: Any, asset: str | None) -> Any:
    """Answers a get, set, delete or clear request of a state store. `asset` is a name; None means the task instance."""
    prefix = f"asset.{_digest(asset)}." if asset else f"task.{_digest(os.environ['CLOUDLESS_STEP_KEY'])}."
    key = prefix + _digest(getattr(request, "key", ""))
    if request.type.startswith(("Set", "Delete")):
        return fabric.store(_NAME, {key: json.dumps(request.value) if hasattr(request, "value") else None})
    data = found.spec.data if (found := fabric.stored(_NAME)) else {}
    if request.type.startswith("Clear"):
        return fabric.store(_NAME, dict.fromkeys(name for name in data if name.startswith(prefix)))
    if key not in data:
        return comms.ErrorResponse(error=ErrorType.ASSET_STORE_NOT_FOUND if asset else ErrorType.TASK_STORE_NOT_FOUND)
    return (comms.AssetStateStoreResult if asset else comms.TaskStateStoreResult)(value=json.loads(data[key]))
