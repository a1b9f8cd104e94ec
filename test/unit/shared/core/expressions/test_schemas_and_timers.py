"""The schemas and timers of workflows."""

from __future__ import annotations

from datetime import datetime
from typing import Any

import pytest

from cloudless.workflow.engine.model.graph import Timer
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.engine.values import json_values, schemas
from cloudless.workflow.expressions.context import ExpressionError


def violation(schema: Any, value: Any) -> str | None:
    return schemas.violation(schemas.check(schema), json_values.encode(value))


def ms(text: str) -> int:
    return round(datetime.fromisoformat(text).timestamp() * 1000)


@pytest.mark.parametrize(
    ("schema", "value", "why"),
    [
        ({"properties": {"a": {"items": {"type": "null"}}}}, {"a": ["secret"]}, '$.a[0] violates type: "null"'),
        ({"additionalProperties": {"maximum": 1}}, {"secret": 2}, "$.* violates maximum: 1"),
        ({"required": ["a", "b"]}, {"a": 1}, '$ violates required: ["b"]'),
        ({"pattern": "^(a+)+$"}, "a" * 99 + "!", '$ violates pattern: "^(a+)+$"'),
        ({"patternProperties": {"^(a+)+$": False}, "additionalProperties": True}, {"a" * 99 + "!": 1}, None),
        ({"uniqueItems": True}, [{"n": n} for n in range(10_000)], None),
        ({"uniqueItems": True}, [1, True, 1.0], "$ violates uniqueItems: true"),
        ({"multipleOf": 0.01}, 19.99, None),
        ({"type": "array", "items": {"$ref": "#"}}, [[[]], [1]], '$[1][0] violates type: "array"'),
    ],
)
def test_violations_name_the_place_and_the_rule(schema: Any, value: Any, why: str | None) -> None:
    assert violation(schema, value) == why


@pytest.mark.parametrize(
    ("schema", "message"),
    [
        ({"$ref": "other.json"}, "part of this schema"),
        ({"$ref": "#"}, "back to itself"),
        ({"properties": {"a": {"type": "text"}}}, "#/properties/a/type is not valid"),
        ({"pattern": "(?=a)"}, "RE2"),
        ({"anyOf": [{}] * 1001}, "limit is 1,000"),
    ],
)
def test_refused_schemas(schema: Any, message: str) -> None:
    with pytest.raises(ExpressionError, match=message):
        schemas.check(schema)


@pytest.mark.slow
def test_exponential_work_is_stopped() -> None:
    parts = {str(n): {"anyOf": [{"$ref": f"#/$defs/{n + 1}"}] * 2} for n in range(40)} | {"40": {"type": "null"}}
    assert "too much work" in str(violation({"$ref": "#/$defs/0", "$defs": parts}, 1))


@pytest.mark.parametrize(
    ("timer", "text", "fired", "due"),
    [
        (Timer.AFTER, "1d12h", 0, "2027-02-01T20:00Z"),
        (Timer.AFTER, "P1MT0.5S", 0, "2027-02-28T08:00:00.5Z"),
        (Timer.AFTER, "PT1S", 1, None),
        (Timer.UNTIL, "2030-07-01T09:00:00+02:00[Europe/Berlin]", 0, "2030-07-01T07:00Z"),
        (Timer.CYCLE, "R2/PT1H", 1, "2027-01-31T09:00Z"),
        (Timer.CYCLE, "R2/PT1H", 2, None),
        (Timer.CYCLE, "R/2020-07-01T12:00:00[Europe/Berlin]/P1D", 5, "2027-01-31T11:00Z"),
        (Timer.CYCLE, "30 0 9 13 * FRI", 0, "2027-08-13T09:00:30Z"),
        (Timer.CYCLE, "0 9 13 * FRI", 0, "2027-02-05T09:00Z"),
    ],
)
def test_due_times(timer: Timer, text: str, fired: int, due: str | None) -> None:
    assert timers.due_ms(timer, text, since_ms=ms("2027-01-31T08:00Z"), fired=fired) == (due and ms(due))


@pytest.mark.parametrize(
    ("timer", "value"),
    [(Timer.AFTER, "P99999Y"), (Timer.AFTER, 5), (Timer.UNTIL, "2030-01-01T00:00:00"), (Timer.CYCLE, "R/PT0S")],
)
def test_refused_timers(timer: Timer, value: Any) -> None:
    with pytest.raises(ExpressionError):
        timers.check(timer, value)
