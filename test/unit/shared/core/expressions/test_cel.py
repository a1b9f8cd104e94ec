"""CEL and templates."""

from __future__ import annotations

from typing import Any

import pytest

from cloudless.testing.workflow.expressions import CEL, DATA, FixedContext, evaluated, generate
from cloudless.workflow.engine.model.graph import Language, Value
from cloudless.workflow.engine.payloads import evaluation
from cloudless.workflow.engine.values import templates
from cloudless.workflow.expressions.cel import syntax
from cloudless.workflow.expressions.context import ExpressionError, References
from cloudless.workflow.expressions.meter import COST_MAX, LimitExceeded

LARGE = {"list": list(range(9000)), "text": "ab" * 100_000}


def filled(template: Any, **variables: Any) -> Any:
    return evaluation.evaluate(evaluation.value_of(template), FixedContext(variables))


@pytest.mark.slow
def test_generated_expressions_agree_with_the_library() -> None:
    errors = 0
    for text in (generate(CEL, seed) for seed in range(1500)):
        value = syntax.environment().compile(text.replace("vars", "a"), disable_check=True).eval(data={"a": DATA})
        if value.type().name() == "ERROR":
            errors += 1
            with pytest.raises(ExpressionError):
                evaluated(Language.CEL, text)
        else:
            assert repr(evaluated(Language.CEL, text)) == repr(value.plain_value()), text
    assert 100 < errors < 1000


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("{'b': 1, 'c': 2, 'a': 3}.map(k, k)", ["a", "b", "c"]),
        ("vars.t ? 'x' : null", "x"),
        ("vars.z.?a.b.orValue(1)", 1),
        ('toJson(fromJson(\'{"b": 1, "a": [null]}\'))', '{"a":[null],"b":1}'),
        ("now() - duration('36h')", "2027-01-13T20:00:00Z"),
        ("now().getHours('Europe/Berlin')", 9),
        ("string(base64.decode(base64.encode('é')))", "é"),
    ],
)
def test_values(text: str, value: Any) -> None:
    assert evaluated(Language.CEL, text) == value


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("vars.n * vars.f", r"int \* double is not defined; convert"),
        ("vars.order.total", "vars.order has no field total"),
        ("vars.order[vars.s]", "no such key"),
        ("int(vars.s)", "int failed"),
        ("timestamp(vars.s)", "timestamp failed"),
        ("steps.load-data.output", r"steps\['my-step'\]"),
        ("vars.s.lowerAsci()", "did you mean x.lowerAscii"),
        ("vars.s.matches('(?=a)')", "RE2"),
        ("vars.?s" + ".optMap(x, x)" * 25, "not supported"),
    ],
)
def test_an_error_names_the_cause_and_no_value(text: str, message: str) -> None:
    with pytest.raises(ExpressionError, match=message) as caught:
        evaluated(Language.CEL, text)
    assert "Hello" not in str(caught.value)


@pytest.mark.parametrize(
    "text",
    [
        "vars.list.all(a, vars.list.all(b, true)) || true",
        "vars.list.map(a, vars.text)",
        "vars.text.replace('a', vars.text)",
        "vars.list.map(a, 'x').join(vars.text)",
        "vars.text.matches('(a|b){200}c')",
        "[vars.list]" + ".map(a, [a, a])" * 25,
    ],
)
def test_work_and_results_are_bounded_and_charged(text: str) -> None:
    context = FixedContext(LARGE)
    with pytest.raises(LimitExceeded):
        evaluation.evaluate(Value(Language.CEL, text), context)
    assert 0 < context.cost <= COST_MAX + 1


def test_macros_over_a_long_list_are_within_the_limit() -> None:
    assert evaluated(Language.CEL, "vars.list.filter(x, x > 0).map(x, x * 2).size()", LARGE) == 8999


def test_only_what_is_named_is_read_and_reported() -> None:
    value, context = evaluation.value_of(["${{ vars.n + vars['n'] }}"]), FixedContext()
    assert (evaluation.evaluate(value, context), context.read) == ([14], ["n"])
    found = evaluation.check(Value(Language.CEL, "steps['a-b'].output == previous && [1].all(item, item > vars.x)"))
    assert found == References(frozenset({"a-b"}), frozenset({"x"}), frozenset({"previous"}))


def test_templates() -> None:
    template = {"${{ key }}": ["${{ vars.v }}", "is ${{ vars.v }}", "${{ {'a': {'b': '}}'}} }}", "$${{ x }}"]}
    assert filled(template, v=[1]) == {"${{ key }}": [[1], "is [1]", {"a": {"b": "}}"}}, "${{ x }}"]}
    assert filled("a ${{ vars.v }}", v="${{ 1 }}") == "a ${{ 1 }}"
    assert filled(templates.escape("$${{ ${{")) == "$${{ ${{"
    with pytest.raises(ExpressionError, match="no closing"):
        evaluation.check(evaluation.value_of("${{ 1 }"))


def test_a_value_cannot_choose_the_server_of_a_url() -> None:
    url = templates.url("http://shop/a/${{ vars.v }}?q=${{ 1 }}")
    assert filled(url, v="../b?c#é") == "http://shop/a/..%2Fb%3Fc%23%C3%A9?q=1"
    assert filled(templates.url("${{ vars.v }}"), v="http://shop/") == "http://shop/"
    for text in ("http://shop${{ vars.v }}/", "${{ vars.v }}/a", "http://${{ vars.v }}/"):
        with pytest.raises(ExpressionError, match="host"):
            templates.url(text)
    with pytest.raises(ExpressionError, match="dots"):
        filled(url, v="..")
