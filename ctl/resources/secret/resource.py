"""Secrets: their names and keys, never their values. Their calls are in `cloudless.ctl.resources.secret.calls`."""

from __future__ import annotations

from typing import Final

from cloudless.ctl.output.times import age
from cloudless.ctl.resources.cells import labels
from cloudless.ctl.resources.resource import Column, Resource
from cloudless.ctl.resources.secret import calls as secrets

SECRET: Final = Resource(
    "secret",
    "secrets",
    (),
    True,
    (
        Column("NAME", lambda s, _: s.metadata.name),
        Column("TYPE", lambda s, _: s.type),
        Column("KEYS", lambda s, _: str(len(s.entries))),
        Column("VERSION", lambda s, _: str(s.version)),
        Column("AGE", lambda s, at: age(s.created_at_ms, at.now_ms)),
        Column("LABELS", lambda s, _: labels(s.metadata.labels), wide=True),
    ),
    secrets.listed,
    secrets.get,
    lambda s: s.metadata.name,
    lambda s: s.metadata.namespace,
    secrets.document,
)
