"""The table columns of workflows, and how they are applied."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.ctl.resources.workflow.describe import describe, timing
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import workflow_pb2

_STUB: Final = Stub(registered("Workflow"))


def _schedule(workflow: workflow_pb2.Workflow) -> str:
    schedule = workflow.spec.schedule
    state = " (paused)" if workflow.paused else " (suspended)" if schedule.suspend else ""
    return f"{timing(schedule) or '-'}{state}"


WORKFLOW: Final = standard(
    _STUB,
    (
        NAME_COLUMN,
        Column("GENERATION", lambda each, _: str(each.generation)),
        Column("STEPS", lambda each, _: "BPMN" if each.spec.HasField("bpmn") else str(len(each.spec.steps))),
        Column("SCHEDULE", lambda each, _: _schedule(each)),
        AGE_COLUMN,
    ),
    describe=describe,
    status=lambda each: {"generation": each.generation, "version": each.version, "paused": each.paused},
)
