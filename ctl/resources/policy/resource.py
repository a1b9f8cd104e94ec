"""The Policy resource: names and table columns."""

from __future__ import annotations

from typing import Final

from cloudless.ctl.output.times import age
from cloudless.ctl.resources.policy import calls as policies
from cloudless.ctl.resources.resource import Column, Resource

POLICY: Final = Resource(
    "policy",
    "policies",
    ("pol",),
    True,
    (
        Column("NAME", lambda p, _: p.metadata.name),
        Column("SCOPE", lambda p, _: policies.scope(p)),
        Column("PRIORITY", lambda p, _: str(p.spec.priority)),
        Column("RULES", lambda p, _: str(len(p.spec.rules))),
        Column("EFFECTS", lambda p, _: policies.effects(p)),
        Column("AGE", lambda p, at: age(p.created_at_ms, at.now_ms)),
        Column("TYPES", lambda p, _: ",".join(sorted({policies.condition(r) for r in p.spec.rules})), wide=True),
        Column("DESCRIPTION", lambda p, _: p.spec.description, wide=True),
    ),
    policies.listed,
    policies.get,
    lambda p: p.metadata.name,
    lambda p: p.metadata.namespace,
    policies.document,
)
