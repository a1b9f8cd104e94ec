"""docs/policy.md describes exactly the existing rule types and their fields."""

import dataclasses
import re
from pathlib import Path

from cloudless.coordinator.access.core.policy.defaults import default_policies
from cloudless.core.policy import CONDITIONS, PolicyMatch, PolicyRule
from cloudless.core.rules.policy import RULES_MAX
from cloudless.core.rules.security import DANGEROUS_CAPABILITIES
from cloudless.manifest import schema

TEXT = (Path(__file__).parents[5] / "docs" / "policy.md").read_text().partition("\n## Quotas\n")[0]


def test_every_condition_and_field_is_documented():
    rows = {found[1]: found[0] for found in re.finditer(r"^\| `(\w+)` \|.*$", TEXT, re.MULTILINE)}
    keys = {field.attribute: field for field in schema.fields(PolicyRule)}
    assert set(rows) == {keys[name].key for name in CONDITIONS}
    for name in CONDITIONS:
        field = keys[name]
        if field.type.kind == "object":
            for inner in schema.fields(field.type.cls):
                assert f"`{inner.key}`" in rows[field.key], (field.key, inner.key)


def test_every_match_field_is_documented():
    assert all(f"`{field.key}`" in TEXT for field in schema.fields(PolicyMatch))


def test_documented_default_policies_are_current():
    for policy in default_policies():
        assert f"`{policy.metadata.name}`" in TEXT
        assert policy.spec.match == PolicyMatch()
    assert {"SYS_ADMIN", "SYS_MODULE", "SYS_PTRACE", "SYS_RAWIO", "NET_ADMIN", "BPF"} <= set(DANGEROUS_CAPABILITIES)
    assert f"{RULES_MAX} rules" in TEXT
    assert dataclasses.is_dataclass(PolicyRule)
