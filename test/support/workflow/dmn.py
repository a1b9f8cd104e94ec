"""Writes DMN for tests."""

from __future__ import annotations

import html
import re
from collections.abc import Sequence

from cloudless.resources.workflow.model import WorkflowBpmn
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


def with_decisions(xml: str) -> WorkflowBpmn:
    """The generated process, in which the first two scripts are decision tables with the same results."""
    files = {}

    def task(script: re.Match[str]) -> str:
        task_id, expression, variable = script.groups()
        files[task_id] = file(decision(task_id, table(("-", html.unescape(expression)))))
        called = element("zeebe:calledDecision", decisionId=task_id, resultVariable=variable)
        return element("businessRuleTask", task_id, called)

    scripts = (
        r'<scriptTask id="([^"]+)"><extensionElements><zeebe:script expression="=([^"]+)" resultVariable="([^"]+)">'
        r"</zeebe:script>\s*</extensionElements></scriptTask>"
    )
    return WorkflowBpmn(re.sub(scripts, task, xml, count=2), decisions=files)
