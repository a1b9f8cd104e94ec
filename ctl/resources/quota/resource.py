"""Defines the table columns and the description of quotas."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.formats import plain
from cloudless.ctl.resources.describe import metadata_lines, rows
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import quota_pb2


def _amounts(quota: quota_pb2.Quota) -> list[tuple[str, str, str]]:
    """Returns the name, used amount and hard limit of each resource in the quota."""
    return [(name, quota.status.used.get(name, "0"), hard) for name, hard in sorted(quota.spec.hard.items())]


def _describe(_app: App, quota: quota_pb2.Quota) -> Iterator[str]:
    yield from metadata_lines(quota)
    yield from rows(("RESOURCE", "USED", "HARD"), _amounts(quota))


QUOTA: Final = standard(
    Stub(registered("Quota")),
    (
        NAME_COLUMN,
        AGE_COLUMN,
        Column("USED", lambda quota, _: ", ".join(f"{name} {used}/{hard}" for name, used, hard in _amounts(quota))),
    ),
    describe=_describe,
    status=lambda quota: plain(quota.status),
)
