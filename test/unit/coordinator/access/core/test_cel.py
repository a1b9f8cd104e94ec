"""A list or map within a macro of a policy's expression holds constants only, so that values cannot grow."""

import pytest

from cloudless.coordinator.access.core.policy import cel


@pytest.mark.parametrize("literal", ["[c]", "[[1], c]", "[[1][0], c]", "[{'a': 1}['a'], c]", "{['a'][0]: c}"])
def test_a_variable_is_refused_anywhere_in_a_literal_within_a_macro(literal):
    with pytest.raises(cel.Unfit, match="can hold constants only"):
        cel.compiled(f"spec.containers.all(c, size({literal}) > 0)")


@pytest.mark.parametrize("body", ["c.name in ['a', 'b']", "['a'][0] == c.name", "c.args[0] in [['a'][0]] || c.tty"])
def test_a_variable_may_stand_beside_a_literal_within_a_macro(body):
    expression = cel.compiled(f"spec.containers.all(c, {body})")
    assert expression.holds(cel.scope_of({"spec": {"containers": [{"name": "a", "args": ["a"]}]}}))
