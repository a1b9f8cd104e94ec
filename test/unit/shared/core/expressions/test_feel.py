"""FEEL and `${...}`. test/conformance/test_feelin.py compares FEEL with another interpreter."""

from __future__ import annotations

from typing import Any

import pytest

from cloudless.testing.workflow.expressions import evaluated
from cloudless.workflow.engine.model.graph import Language
from cloudless.workflow.expressions.context import ExpressionError
from cloudless.workflow.expressions.meter import LimitExceeded


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ('now() + duration("PT1H")', "2027-01-15T09:00:00Z"),
        ('@"2027-03-27T12:00:00@Europe/Berlin" + @"P1D"', "2027-03-28T13:00:00@Europe/Berlin"),
        ('cycle(3, duration("PT90S"))', "R3/PT1M30S"),
        ('context put(order, ["a", "b"], get or else(absent, 1)).a', {"b": 1}),
        ("[is defined(absent), is empty([]), 2 in ]1..2[ , `n`]", [False, True, False, 7]),
        ("substring(string: s, start position: -5)", "world"),
        ("for i in 1..4 return if i = 1 then 1 else i * partial[-1]", [1, 2, 6, 24]),
        ('matches("x", "[a-z-[b]]")', None),
    ],
)
def test_values(text: str, value: Any) -> None:
    assert evaluated(Language.FEEL, text) == value


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("n == 1", "with =, not =="),
        ("string lenght(s)", "did you mean string length"),
        ("abs(1, 2)", "parameters of abs"),
        ("first name", "backticks"),
        ("(" * 99, "nested"),
        ("1" + "+1" * 200, "chains"),
        ("assert(n, n < 0)", "does not hold"),
    ],
)
def test_refusals(text: str, message: str) -> None:
    with pytest.raises(ExpressionError, match=message):
        evaluated(Language.FEEL, text)


@pytest.mark.parametrize(
    "text",
    [
        "for i in 1..1000000000 return i",
        "{f: function(x) f(x), r: f(1)}.r",
        "{f: function(x) sort([1, 2], function(a, b) f(x)), r: f(1)}.r",
        'count(for i in 1..99 return if i = 1 then "ab" else partial[-1] + partial[-1])',
        "string(for i in 1..99 return [partial, partial])",
    ],
)
def test_work_is_bounded(text: str) -> None:
    with pytest.raises(LimitExceeded):
        evaluated(Language.FEEL, text)


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("${n > 5 && !empty s}", True),
        ("#{order.name eq 'tea' ? nums[0] : -1}", 3),
        ("${n / 2 + '1' - n mod 4}", 1.5),
        ("${order.nothing == null or absent}", True),
        ("${z < 1}", False),
        ("PT${n}M${'}'}", "PT7M}"),
    ],
)
def test_simple_expressions(text: str, value: Any) -> None:
    assert evaluated(Language.SIMPLE, text) == value


@pytest.mark.parametrize(("text", "message"), [("${absent}", "not set"), ("${s.size()}", "Java"), ("${n / 0}", "zero")])
def test_simple_errors(text: str, message: str) -> None:
    with pytest.raises(ExpressionError, match=message):
        evaluated(Language.SIMPLE, text)
