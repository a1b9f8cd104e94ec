"""The table columns of disruptionbudgets."""

from __future__ import annotations

from typing import Final

from cloudless.api.v1 import disruptionbudget_pb2
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

DISRUPTIONBUDGET: Final = standard(
    Stub(registered("DisruptionBudget"), "DisruptionBudget", disruptionbudget_pb2),
    (
        Column("NAME", lambda disruptionbudget, _: disruptionbudget.metadata.name),
        Column("AGE", lambda disruptionbudget, at: age(disruptionbudget.created_at_ms, at.now_ms)),
    ),
)
