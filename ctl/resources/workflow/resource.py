"""Defines the table columns of workflows, and how they are applied."""

from typing import TYPE_CHECKING, Final

from cloudless.ctl.output import formats
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.ctl.resources.workflow.describe import describe, timing
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import workflow_pb2

_STUB: Final = Stub(registered("Workflow"))


def _schedule(workflow: workflow_pb2.Workflow) -> str:
    """Formats the workflow's schedule or "-", and whether it is paused or suspended."""
    schedule = workflow.spec.schedule
    state = " (paused)" if workflow.paused else " (suspended)" if schedule.suspend else ""
    return f"{timing(schedule) or '-'}{state}"


def _steps(workflow: workflow_pb2.Workflow) -> str:
    """Returns the number of steps or "BPMN", with notes of stale settings and lost images."""
    states = ["stale"] if workflow.source.stale_settings else []
    if any(not image.nodes for image in workflow.source.images):
        states.append("image lost")
    count = "BPMN" if workflow.spec.HasField("bpmn") else str(len(workflow.spec.steps))
    return f"{count} ({', '.join(states)})" if states else count


def _status(workflow: workflow_pb2.Workflow) -> dict[str, object]:
    """Returns a dict of the workflow's generation, version, paused flag and source."""
    source = {"source": formats.plain(workflow.source)} if workflow.HasField("source") else {}
    return {"generation": workflow.generation, "version": workflow.version, "paused": workflow.paused, **source}


WORKFLOW: Final = standard(
    _STUB,
    (
        NAME_COLUMN,
        Column("GENERATION", lambda workflow, _: str(workflow.generation)),
        Column("STEPS", lambda workflow, _: _steps(workflow)),
        Column("SCHEDULE", lambda workflow, _: _schedule(workflow)),
        AGE_COLUMN,
    ),
    describe=describe,
    status=_status,
)
