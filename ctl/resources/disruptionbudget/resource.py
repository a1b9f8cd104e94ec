"""Defines the table columns and the description of disruption budgets."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.formats import plain
from cloudless.ctl.resources.describe import metadata_lines, pair, selector
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import disruptionbudget_pb2


def _selector(budget: disruptionbudget_pb2.DisruptionBudget) -> str:
    return selector(budget.spec.selector) or "all replicas"


def _describe(_app: App, budget: disruptionbudget_pb2.DisruptionBudget) -> Iterator[str]:
    spec, status = budget.spec, budget.status
    yield from metadata_lines(budget)
    yield pair("Selector", _selector(budget))
    if spec.min_available:
        yield pair("Min available", spec.min_available)
    else:
        yield pair("Max unavailable", spec.max_unavailable)
    yield pair("Replicas", f"{status.expected} desired, {status.healthy} ready, {status.required} must stay ready")
    yield pair("Allowed", f"{status.allowed} more may be stopped")
    if status.held:
        yield pair("Holds", f"{', '.join(status.held)} on draining nodes")


DISRUPTIONBUDGET: Final = standard(
    Stub(registered("DisruptionBudget")),
    (
        NAME_COLUMN,
        Column("MIN AVAILABLE", lambda budget, _: budget.spec.min_available),
        Column("MAX UNAVAILABLE", lambda budget, _: budget.spec.max_unavailable),
        Column("READY", lambda budget, _: f"{budget.status.healthy}/{budget.status.expected}"),
        Column("ALLOWED", lambda budget, _: str(budget.status.allowed)),
        AGE_COLUMN,
        Column("SELECTOR", lambda budget, _: _selector(budget), wide=True),
    ),
    describe=_describe,
    status=lambda budget: plain(budget.status),
)
