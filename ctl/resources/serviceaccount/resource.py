"""Defines the table columns of service accounts."""

from typing import Final

from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

SERVICEACCOUNT: Final = standard(
    Stub(registered("ServiceAccount")),
    (
        NAME_COLUMN,
        Column("ROLE", lambda account, _: account.spec.role),
        AGE_COLUMN,
    ),
)
