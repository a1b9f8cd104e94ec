"""Defines the columns and description of policies. A name refers to a fabric-wide policy unless `-n` is given."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word, to_yaml
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.describe import block, labels, pair, rows
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard, to_manifest
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import policy_pb2

_STUB: Final = Stub(registered("Policy"))


def scope(policy: policy_pb2.Policy) -> str:
    """Returns the policy's namespace, or "fabric" if it is fabric-wide."""
    return policy.metadata.namespace or "fabric"


def effects(policy: policy_pb2.Policy) -> str:
    """Lists the distinct effects of the policy's rules, as in `deny` or `allow,deny`."""
    return ",".join(sorted({field_word(rule, "effect").lower() for rule in policy.spec.rules}))


def condition(rule: policy_pb2.PolicyRule) -> str:
    """Returns the name of the rule's condition, as the manifest has it."""
    names = [field.json_name for field, _ in rule.ListFields() if field.name not in ("name", "effect", "message")]
    return ",".join(names)


def _describe(app: App, policy: policy_pb2.Policy) -> Iterator[str]:
    yield pair("Name", policy.metadata.name)
    yield pair("Scope", f"namespace {policy.metadata.namespace}" if policy.metadata.namespace else "the whole fabric")
    yield pair("Labels", labels(policy.metadata.labels))
    yield pair("Description", policy.spec.description)
    yield pair("Priority", policy.spec.priority)
    yield pair("Revision", f"{policy.revision}, changed {age(policy.updated_at_ms, app.clock.now_ms())} ago")
    spec = to_manifest(_STUB.kind, policy)["spec"]
    yield from block("Match", to_yaml(spec["match"]).splitlines() if spec.get("match") else ["every workload"])
    cells = [
        (rule.name, field_word(rule, "effect").lower(), condition(rule), rule.message) for rule in policy.spec.rules
    ]
    yield from block("Rules", rows(("NAME", "EFFECT", "TYPE", "MESSAGE"), cells))
    for rule in spec["rules"]:
        known = {key: value for key, value in rule.items() if key not in ("name", "effect", "message")}
        yield from block(f"Rule {rule['name']}", to_yaml(known).splitlines())


_COLUMNS: Final = (
    NAME_COLUMN,
    Column("SCOPE", lambda p, _: scope(p)),
    Column("PRIORITY", lambda p, _: str(p.spec.priority)),
    Column("RULES", lambda p, _: str(len(p.spec.rules))),
    Column("EFFECTS", lambda p, _: effects(p)),
    AGE_COLUMN,
    Column("TYPES", lambda p, _: ",".join(sorted({condition(rule) for rule in p.spec.rules})), wide=True),
    Column("DESCRIPTION", lambda p, _: p.spec.description, wide=True),
)
POLICY: Final = standard(_STUB, _COLUMNS, describe=_describe)
