"""The table columns and the description of quotas."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from cloudless.api.v1 import quota_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import plain
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.describe import labels, pair, rows
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered


def _amounts(quota: Any) -> list[tuple[str, str, str]]:
    return [(name, quota.status.used.get(name, "0"), hard) for name, hard in sorted(quota.spec.hard.items())]


def _describe(_app: App, quota: Any) -> Iterator[str]:
    yield pair("Name", quota.metadata.name)
    yield pair("Namespace", quota.metadata.namespace)
    yield pair("Labels", labels(quota.metadata.labels))
    yield from rows(("RESOURCE", "USED", "HARD"), _amounts(quota))


QUOTA: Final = standard(
    Stub(registered("Quota"), "Quota", quota_pb2),
    (
        Column("NAME", lambda quota, _: quota.metadata.name),
        Column("AGE", lambda quota, at: age(quota.created_at_ms, at.now_ms)),
        Column("USED", lambda quota, _: ", ".join(f"{name} {used}/{hard}" for name, used, hard in _amounts(quota))),
    ),
    describe=_describe,
    status=lambda quota: plain(quota.status),
)
