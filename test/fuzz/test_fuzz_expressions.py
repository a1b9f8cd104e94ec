"""Expressions, schemas and timers on arbitrary input: a JSON value or an ExpressionError, and nothing else."""

from __future__ import annotations

import contextlib
from typing import Any

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.testing.workflow.expressions import CEL, FEEL, evaluated, generate
from cloudless.workflow.engine.model.graph import Language, Timer
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.engine.values import json_values, schemas
from cloudless.workflow.expressions.cel.functions import ARITIES
from cloudless.workflow.expressions.context import ExpressionError
from cloudless.workflow.expressions.feel.functions import NAMES

SETTINGS = settings(max_examples=150, deadline=None, suppress_health_check=list(HealthCheck))
EDITS = st.lists(
    st.tuples(st.integers(0, 200), st.integers(0, 3), st.text("()[]{}.,:\"'\\`@-+*/<=?$#019PTRLZé \0", max_size=3)),
    max_size=3,
)
FEEL_VALUES = st.sampled_from(
    [
        *("null", "true", "0", "-1", "2.5", "9e6144", "1e-6143", '""', '"(a*)"', "s", "[]", "nums", "items", "order"),
        *('@"9999-12-31"', '@"0001-01-01T00:00:00+14:00"', '@"10:00:00@Europe/Paris"', '@"10:00:00Z"', "now()"),
        *('@"P999999999D"', '@"-P1M"', "[1..2]", "[null..nums]", "(function(a, b) a < b)", "[[1], order, null]"),
    ]
)
CEL_VALUES = st.sampled_from(
    [
        *("null", "true", "0", "-1", "2.5", "1u", "1e308", "0.0/0.0", "''", "'%s%d'", "'é'", "b'\\xff'", "[]", "vars"),
        *("vars.nums", "vars.words", "now()", "duration('-87660000h')", "vars.?n", "int", "{true: 1, 2: 3}", "'UTC'"),
    ]
)
KEYWORDS = (
    "$ref", "type", "not", "anyOf", "oneOf", "if", "then", "items", "contains", "properties", "patternProperties",
    "additionalProperties", "unevaluatedItems", "unevaluatedProperties", "required", "enum", "pattern", "multipleOf",
)  # fmt: skip
JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-2, 3) | st.sampled_from([0.5, "a", "#", "#/not", "array", "("]),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from(KEYWORDS), inner, max_size=3),
)


def edited(text: str, edits: list[tuple[int, int, str]]) -> str:
    for position, removed, inserted in edits:
        at = position % (len(text) + 1)
        text = text[:at] + inserted + text[at + removed :]
    return text


def attempt(language: Language, text: str) -> None:
    with contextlib.suppress(ExpressionError):
        json_values.encode(evaluated(language, text)).encode()


@SETTINGS
@given(st.integers(0, 2**32), EDITS)
def test_edited_expressions(seed: int, edits: list[tuple[int, int, str]]) -> None:
    cel = generate(CEL, seed)
    attempt(Language.FEEL, edited(generate(FEEL, seed), edits))
    attempt(Language.CEL, edited(cel, edits))
    attempt(Language.TEMPLATE, json_values.encode(edited("a ${{ " + cel + " }}", edits)))
    attempt(Language.SIMPLE, edited("${n % 2 > f ? order['id'] : !empty nums[1] && s != '1'}", edits))


@SETTINGS
@given(st.sampled_from(sorted(NAMES)), st.lists(FEEL_VALUES, min_size=1, max_size=4))
def test_feel_with_values_of_any_type(name: str, values: list[str]) -> None:
    for count in range(len(values)):
        attempt(Language.FEEL, f"{name}({', '.join(values[count:])})")
    for sign in ("+", "-", "*", "/", "**", "<", "=", "in"):
        attempt(Language.FEEL, f"string({values[0]} {sign} {values[-1]})")
    attempt(Language.FEEL, f"[{values[0]}[{values[-1]}], for i in {values[0]} .. {values[-1]} return partial = 1]")


@SETTINGS
@given(st.sampled_from(sorted(ARITIES)), st.lists(CEL_VALUES, min_size=4, max_size=4))
def test_cel_with_values_of_any_type(name: str, values: list[str]) -> None:
    for count in ARITIES[name]:
        receiver, arguments = (f"({values[0]})", values[1:count]) if name[0] == "." else ("", values[:count])
        attempt(Language.CEL, f"{receiver}{name}({', '.join(arguments)})")
    for sign in ("+", "-", "/", "<", "==", "in"):
        attempt(Language.CEL, f"({values[0]}) {sign} ({values[1]})")
    attempt(Language.CEL, f"({values[0]})[{values[1]}]")


@SETTINGS
@given(JSON, JSON)
def test_schemas(schema: Any, value: Any) -> None:
    try:
        text = schemas.check(schema)
    except ExpressionError:
        return
    assert schemas.violation(text, json_values.encode(value)) != ""


@SETTINGS
@given(st.sampled_from(["P1Y2DT3.5S", "1d2h", "R3/2030-01-31T09:00:00+01:00/P1M", "*/5 0 9 L * 5#2", "@daily"]), EDITS)
def test_timers(text: str, edits: list[tuple[int, int, str]]) -> None:
    for timer in Timer:
        with contextlib.suppress(ExpressionError):
            assert (timers.due_ms(timer, edited(text, edits), since_ms=2 * 10**12, fired=len(edits) % 2) or 0) >= 0
