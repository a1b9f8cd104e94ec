"""Writes DMN for tests."""

from __future__ import annotations

from collections.abc import Sequence

from cloudless.testing.workflow.bpmn import definitions, element, text


def cell(tag: str, expression: str, **attributes: str) -> str:
    return element(tag, "", text("text", expression), **attributes)


def literal(expression: str, **attributes: str) -> str:
    return cell("literalExpression", expression, **attributes)


def table(*rules: Sequence[str], outputs: str = "<output/>", type_ref: str = "", **attributes: str) -> str:
    """Its one input is the variable `x`. A rule is the tests of that, and then the results."""
    rows = (
        element("rule", "", cell("inputEntry", tests), *(cell("outputEntry", each) for each in results))
        for tests, *results in rules
    )
    column = element("input", "", cell("inputExpression", "x", typeRef=type_ref))
    return element("decisionTable", "", column, outputs, *rows, **attributes)


def decision(decision_id: str, logic: str, *required: str) -> str:
    links = (element("informationRequirement", "", element("requiredDecision", href=f"#{each}")) for each in required)
    return element("decision", decision_id, *links, logic)


def file(*contents: str) -> str:
    return element("definitions", "rules", *contents, xmlns="https://www.omg.org/spec/DMN/20191111/MODEL/")


def process(process_id: str = "main", **attributes: str) -> str:
    """Its task `rule` puts the result of the decision `d` into the variable `r`."""
    called = element("zeebe:calledDecision", decisionId="d", resultVariable="r", **attributes)
    return definitions(element("businessRuleTask", "rule", called), process_id=process_id)
