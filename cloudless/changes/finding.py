"""Defines what the planner reports. `Finding` has the fields of its message in change.proto."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final

from cloudless.errors import CloudlessError, Conflict, FailedPrecondition

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2

_NAMED_MAX: Final = 10


class Reason(StrEnum):
    """Names the kinds of findings, which docs/guarantees.md describes."""

    OWNED_BY_ANOTHER = "OwnedByAnother"
    TAKEN_OVER = "TakenOver"
    PROJECT_MOVED = "ProjectMoved"
    CHANGED_OUTSIDE_APP = "ChangedOutsideApp"
    OTHER_KIND = "OtherKind"
    DATA_AT_STAKE = "DataAtStake"
    DATA_DETACHED = "DataDetached"
    DATA_SHARED = "DataShared"
    PROTECTION_KEPT = "ProtectionKept"
    PROTECTION_REDUCED = "ProtectionReduced"
    REACH_OPENED = "ReachOpened"
    REACH_WIDENED = "ReachWidened"
    ROUTE_CLOSED = "RouteClosed"
    PROXY_NOT_APPLIED = "ProxyNotApplied"
    SOURCE_DROPPED = "SourceDropped"
    AHEAD_OF_IMAGE = "AheadOfImage"
    DEPENDENCY_MISSING = "DependencyMissing"
    FILES_DIFFER = "FilesDiffer"
    ROUTE_BROKEN = "RouteBroken"
    ROUTE_MOVED = "RouteMoved"
    NO_ENDPOINT = "NoEndpoint"


class Level(StrEnum):
    NOTE = "note"
    WARNING = "warning"
    REFUSAL = "refusal"


# After these an app runs without its data, so a change that nobody watches waits for approval.
NEEDS_APPROVAL: Final = frozenset({Reason.DATA_AT_STAKE, Reason.DATA_DETACHED})


@dataclass(frozen=True, slots=True)
class Finding:
    """Describes one risk of a change. `reason` is a `Reason` and `level` a `Level`; a newer coordinator may send
    others. `kind` is as in a manifest."""

    reason: str
    level: str
    kind: str
    namespace: str
    name: str
    message: str
    remedy: str = ""
    breaks_property: bool = False  # a change that nobody watches then waits for approval

    @classmethod
    def of(cls, message: Any) -> Finding:
        """Builds a Finding from the API's message."""
        return cls(*(getattr(message, name) for name in cls.__dataclass_fields__))

    @property
    def resource(self) -> str:
        return f"{self.kind.lower()}/{self.name}"

    def __str__(self) -> str:
        return f"{self.message}; {self.remedy}" if self.remedy else self.message

    def line(self) -> str:
        """Returns the finding as a line for a terminal. A refusal is shown like this only in a preview."""
        if self.level == Level.REFUSAL:
            return f"warning: {self.message}, so `apply` will refuse; {self.remedy}"
        return f"{self.level}: {self}"


def refusal(findings: Iterable[Finding], consequence: str = "") -> CloudlessError | None:
    """Returns the error for the first refusal, which names the other resources with its reason, or None."""
    refused = [finding for finding in findings if finding.level == Level.REFUSAL]
    if not refused:
        return None
    first = refused[0]
    others = list(dict.fromkeys(finding.resource for finding in refused if finding.reason == first.reason))[1:]
    more = ", ".join(others[:_NAMED_MAX]) + (" and more" if others[_NAMED_MAX:] else "")
    message = first.message + (f" (also in conflict: {more})" if more else "") + consequence
    error = FailedPrecondition if first.reason in (Reason.DATA_AT_STAKE, Reason.REACH_WIDENED) else Conflict
    return error(message, reason=str(first.reason), remedy=first.remedy)


def other_warnings(response: app_pb2.ApplyAppResponse | app_pb2.RollbackAppResponse) -> list[str]:
    """Returns the warnings of an ApplyApp or RollbackApp response that do not just repeat its findings."""
    repeated = {str(Finding.of(finding)) for finding in response.plan.findings}
    return [warning for warning in response.warnings if warning not in repeated]
