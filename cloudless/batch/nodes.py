"""Finds the slowest items, tells why nodes take no items, and notices a batch whose containers start nowhere."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Final

from cloudless.api.v1 import batch_pb2
from cloudless.batch.core import batches
from cloudless.batch.model import MapSummary, RunningItem
from cloudless.batch.remote import Remote
from cloudless.errors import FailedPrecondition

PERIOD_S: Final = 2.0
PATIENCE_S: Final = 10.0
_NOTES_MAX: Final = 30
_SLOWEST_MAX: Final = 64  # more than are named, because their number shows whether any item still waits
# Any other reason is a failure of the container.
_PASSING: Final = ("", "Starting", "Stopping", "Frozen", "Paused", "Away", "Pending", "NotEligible", "Unfit")
_UNSANDBOXED: Final = "add --allow-unsandboxed"
_NO_SHELL: Final = "the image needs a shell: `sh` on its PATH"


def idleness(node: str, why: str) -> str:
    """Returns the sentence that says why a node takes no items, or only `why` if it concerns the whole fabric."""
    return f"{node} takes no items: {why}" if node else why


class NodeWatch:
    def __init__(self, remote: Remote, summary: MapSummary, note: Callable[[str], None]) -> None:
        self._remote, self._summary, self._note = remote, summary, note
        self._noted: set[tuple[str, str]] = set()
        self._due_s, self._failing_since_s = time.monotonic() + PERIOD_S / 2, 0.0
        self.waits_for = "starting the containers"  # empty while a node has items
        self.is_stuck = False  # no node has items, or will take any

    def check(self, *, has_worked: bool) -> None:
        """Surveys the nodes when due, and updates what the batch waits for. Raises FailedPrecondition
        (BatchCannotStart) if the container starts on no node, unless an item has ever run."""
        if (now_s := time.monotonic()) < self._due_s:
            return
        survey = self._remote.survey(running_max=_SLOWEST_MAX)
        self._due_s, nodes = now_s + PERIOD_S, survey.nodes
        self._summary.slowest = [RunningItem(item.input, item.node, item.running_ms / 1000) for item in survey.running]
        for node in nodes:  # it has not yet noticed that the client is back
            if batches.CLIENT_AWAY in node.message or node.message == batches.FETCHING:
                node.reason = "Starting"
        self._tell(nodes)
        reasons = {node.reason for node in nodes}
        held = [node.node for node in nodes if node.items and node.reason]
        self.is_stuck = bool(nodes) and not (held or reasons & {"", "Starting"})
        if any(not node.reason and node.items for node in nodes):
            self.waits_for = ""
        elif held:
            self.waits_for = f"waiting for {', '.join(held[:3])}"
        elif not nodes or reasons & {"", "Starting"}:
            self.waits_for = "" if has_worked else "starting the containers"
        else:
            self.waits_for = "waiting for a node that takes items"
            self._once(("", ""), "warning: no node takes items now, so the batch waits; Ctrl-C detaches")
        failing = [node for node in nodes if node.reason not in _PASSING]
        if has_worked or not failing or reasons & {"", "Starting"}:
            self._failing_since_s = 0.0
        elif now_s - (since_s := self._failing_since_s or now_s) >= PATIENCE_S:
            first = failing[0]
            raise FailedPrecondition(
                f"the batch's container starts on no node: {first.node}: {first.reason}: {first.message}",
                reason="BatchCannotStart",
                remedy=_NO_SHELL if first.reason == batches.COMMAND_NOT_FOUND else "fix that, and repeat the command",
            )
        else:
            self._failing_since_s = since_s

    def _tell(self, nodes: Sequence[batch_pb2.BatchNode]) -> None:
        """Tells the user why nodes take no items. Skips those that the selector excludes, unless it excludes all."""
        selected = [node for node in nodes if not node.message.startswith("node selector")] or nodes
        for node in (candidate for candidate in selected if candidate.reason not in ("", "Starting", "Stopping")):
            why = (node.message or node.reason).replace("set securityContext.allowUnsandboxed to true", _UNSANDBOXED)
            self._once((node.node, node.reason), f"note: {idleness(node.node, why)}")

    def _once(self, key: tuple[str, str], text: str) -> None:
        """Shows a note once per key, up to a limit on notes about nodes."""
        if key not in self._noted and (len(self._noted) < _NOTES_MAX or not key[1]):
            self._noted.add(key)
            self._note(text)
