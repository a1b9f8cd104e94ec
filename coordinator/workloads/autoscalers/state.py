"""Stores autoscalers."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.plain_kind import PlainKind
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.resources.autoscaler.model import Autoscaler, AutoscalerSpec, AutoscalerStatus


@quick_frozen
class PutAutoscaler(Command):
    metadata: Metadata = Metadata()
    spec: AutoscalerSpec = AutoscalerSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteAutoscaler(Command):
    namespace: str = ""
    name: str = ""


@quick_frozen
class ReportAutoscaler(Command):
    """Records an autoscaler's status. The workload itself is scaled by a `ScaleWorkload` before it."""

    namespace: str = ""
    name: str = ""
    decided_on_revision: int = 0
    status: AutoscalerStatus = AutoscalerStatus()
    scaled_because: str = ""  # the reason why the workload was scaled; empty if it was not


TABLE: Final = Table(kind="autoscaler", record=Autoscaler, field="autoscalers", since=8)


def _keep_status(t: Transition, before: Autoscaler | None, record: Autoscaler) -> Autoscaler:
    """Returns the record with its previous status, minus the metrics and message if the spec changed."""
    status = None if before is None else before.status
    if before is not None and status is not None and before.spec != record.spec:
        status = replace(status, current=(), message="")  # both described the old metrics and bounds
    return replace(record, status=status)


_KIND: Final = PlainKind(TABLE, "autoscaler", "autoscalers", prepare=_keep_status)


def report_autoscaler(t: Transition, command: ReportAutoscaler) -> ApplyResult:
    """Stores the autoscaler's status, and emits an event if it has scaled; refuses a stale revision."""
    namespace, name = command.namespace, command.name
    before = t.state.table(Autoscaler).get((namespace, name))
    if before is None:
        raise NotFound(f"autoscaler {namespace}/{name} does not exist", reason="AutoscalerNotFound")
    expect_revision(before, command.decided_on_revision, resource=f"autoscaler {namespace}/{name}")
    scaled_at_ms = 0 if before.status is None else before.status.scaled_at_ms
    if command.scaled_because:
        scaled_at_ms = t.now_ms
        text = f"scaled {before.spec.workload} to {command.status.replicas} ({command.scaled_because})"
        t.emit("autoscaler.scaled", f"autoscaler/{namespace}/{name}", text, namespace=namespace)
    t.put(TABLE, replace(before, status=replace(command.status, scaled_at_ms=scaled_at_ms)))
    return t.accepted("updated")


COMMANDS: Final = (
    CommandType(PutAutoscaler, _KIND.put, since=14),
    CommandType(ReportAutoscaler, report_autoscaler, since=14),
    CommandType(DeleteAutoscaler, _KIND.delete, since=14),
)
