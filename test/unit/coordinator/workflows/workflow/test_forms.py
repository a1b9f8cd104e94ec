"""The rules of Camunda forms."""

import json

import pytest

from cloudless.resources.workflow.bpmn import forms

REQUIRED = {"validate": {"required": True}}
FIELD = {"type": "number", "key": "x", **REQUIRED}


def violation(component, answer, **variables):
    return forms.violation(json.dumps({"components": [component]}), answer=answer, variables=variables, now_ms=0)


@pytest.mark.parametrize(
    ("kind", "rules", "good", "bad"),
    [
        ("number", {"validate": {"max": 30}}, 30, 31),
        ("number", {"validate": {"min": 0}}, 0, -1),
        ("number", {"validate": {"max": "2.5"}}, 2.5, 3),
        ("number", {"validate": {"max": "=limit * 2"}}, 10, 11),
        ("number", {"validate": {"max": "=unset", "min": 1}}, 99, 0),
        ("number", {"decimalDigits": 2}, 19.99, 19.999),
        ("number", {"increment": "5"}, 15, 16),
        ("number", REQUIRED, 0, None),
        ("textfield", REQUIRED, "a", ""),
        ("textfield", {"validate": {"minLength": 2}}, "", "a"),
        ("textarea", {"validate": {"maxLength": 2}}, "äö", "abc"),
        ("textfield", {"validate": {"pattern": "^C-[0-9]+$"}}, "C-1", "D-1"),
        ("textfield", {"validate": {"pattern": "^(?=a)", "maxLength": 1}}, "a", "ab"),
        ("textfield", {"validate": {"validationType": "email"}}, "ada@example.org", "ada"),
        ("textfield", {"validate": {"validationType": "phone"}}, "+15555550100", "555"),
        ("checkbox", REQUIRED, True, False),
        ("select", {"values": [{"value": "a"}]}, None, "b"),
        ("checklist", {"values": [{"value": "a"}]}, ["a"], ["b"]),
        ("taglist", REQUIRED, ["a"], []),
        ("dynamiclist", {"components": [FIELD]}, [{"x": 1}], [{}]),
    ],
)
def test_each_rule_is_checked(kind, rules, good, bad):
    component = {"type": kind, "key": "x", **rules}
    assert violation(component, {"x": good}, limit=5) is None
    assert "violates" in violation(component, {"x": bad}, limit=5)


def test_a_field_is_required_only_while_it_is_visible_and_has_no_value():
    group = {"type": "group", "conditional": {"hide": "=simple"}, "components": [FIELD]}
    assert "required" in violation(group, {"simple": False})
    assert violation(group, {"simple": True}) is None
    assert violation(group, {"simple": False}, x=1) is None
    assert "required" not in forms.schema_of({"components": [group]})


@pytest.mark.parametrize(
    ("component", "answer", "variables", "submitted"),
    [
        ({"type": "checkbox"}, {}, {}, {"x": False}),
        ({"type": "checkbox", "defaultValue": True}, {}, {}, {"x": True}),
        ({"type": "checkbox", "defaultValue": True}, {"x": False}, {}, {"x": False}),
        ({"type": "checkbox"}, {}, {"x": True}, {}),
        ({"type": "checkbox", "conditional": {"hide": "=simple"}}, {}, {"simple": True}, {}),
        ({"type": "taglist"}, {}, {}, {"x": []}),
        ({"type": "number", "defaultValue": 3}, {}, {}, {}),  # the user has cleared it
        ({"type": "checkbox", "key": "x.a"}, {}, {"x": {"b": 1}}, {"x": {"a": False, "b": 1}}),
        ({"type": "textfield", "key": "x.a"}, {"x": {"a": "new"}}, {"x": {"b": 1}}, {"x": {"a": "new", "b": 1}}),
        ({"type": "checkbox", "key": "x.a"}, {}, {"x": 1}, {}),
        (
            {"type": "dynamiclist", "components": [{"type": "checkbox", "key": "a"}]},
            {"x": [{}]},
            {},
            {"x": [{"a": False}]},
        ),
    ],
)
def test_an_answer_is_completed_as_by_the_form(component, answer, variables, submitted):
    form = json.dumps({"components": [{"key": "x", **component}]})
    assert forms.submitted(form, answer=answer, variables=variables, now_ms=0) == submitted
