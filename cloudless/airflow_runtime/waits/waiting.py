"""Lets a waiting task give up its container. What it needs to go on travels in the step's checkpoint."""

from __future__ import annotations

import json
import time
from typing import Any

HOLD_S = 10  # a shorter wait costs less than a new container, which imports Airflow again
_PAUSE_S_MAX = 60
_CHECKPOINT_BYTES_MAX = 60_000


class Wait:
    """Tracks a task's waiting across the containers of one try. Times are seconds since the epoch."""

    def __init__(self, checkpoint: str | None) -> None:
        self.saved: dict[str, Any] = json.loads(checkpoint or "{}")
        self.started: float = self.saved.get("started", time.time())
        self._next: dict[str, Any] = {}
        self._due = 0.0

    @property
    def waited_s(self) -> float:
        return time.time() - self.started

    def is_short(self, delay_s: float) -> bool:
        return self.waited_s + delay_s < HOLD_S

    def next_look(self, interval_s: float) -> float:
        """Returns when to check again. Short intervals grow with the time waited, or the starts would keep a core
        busy."""
        return time.time() + max(interval_s, HOLD_S, min(self.waited_s / 10, _PAUSE_S_MAX))

    def leave(self, due: float, **kept: object) -> bool:
        """Plans the next container. False: `kept` does not fit into a checkpoint, so the task must stay."""
        try:
            if len(json.dumps(json.dumps(kept))) > _CHECKPOINT_BYTES_MAX:
                return False
        except (TypeError, ValueError):
            return False
        self._next, self._due = {"started": self.started, **kept}, due
        return True

    @property
    def is_leaving(self) -> bool:
        return bool(self._next)

    def output(self, message: str, **kept: Any) -> dict[str, Any]:
        """Returns the NotReady output that makes the step run again when it is due, with its checkpoint."""
        delay_s = max(1, round(self._due - time.time(), 3))
        error = {"code": "NotReady", "message": message, "retryAfter": delay_s}
        return {"error": error | {"checkpoint": json.dumps(self._next | kept)}}
