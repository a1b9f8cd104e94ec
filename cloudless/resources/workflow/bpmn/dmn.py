"""Compiles a decision of a DMN file, with the decisions that it requires."""

from __future__ import annotations

from graphlib import CycleError, TopologicalSorter
from typing import Final

import msgspec

from cloudless.resources.workflow.bpmn import document
from cloudless.resources.workflow.bpmn.document import Element, Unreadable
from cloudless.workflow.engine.model.graph import Language, Value
from cloudless.workflow.engine.payloads import evaluation
from cloudless.workflow.engine.values.budget import Budget
from cloudless.workflow.expressions.context import ExpressionError
from cloudless.workflow.expressions.feel import decisions
from cloudless.workflow.expressions.feel.decisions import Decision, Input, Model, Output, Rule, Table
from cloudless.workflow.expressions.feel.parser import parse_cell

DECISIONS_MAX: Final = 100  # of a file, with its business knowledge models
_NAMES_MAX: Final = 1000
_DECISION: Final = "dmn:decision"
_FUNCTION: Final = "dmn:businessKnowledgeModel"
_NAMED: Final = ("dmn:variable", "dmn:inputData", "dmn:itemComponent", "dmn:formalParameter", "dmn:output")
_TEMPORAL: Final = frozenset({
    "date", "time", "dateTime", "date and time", "dayTimeDuration", "days and time duration", "yearMonthDuration",
    "years and months duration",
})  # fmt: skip


class DecisionFile:
    """Parses a DMN file and compiles its decisions on demand. Raises Unreadable, and OverBudget.

    A decision that nothing calls or requires is not checked.
    """

    def __init__(self, xml: str, budget: Budget) -> None:
        """Parses the DMN file and indexes its decisions without compiling them, or raises Unreadable."""
        self.definitions = root = document.parse(xml, dmn=True)
        self._budget = budget
        self._elements: dict[str, Element] = {}
        for element in (*root.all(_DECISION), *root.all(_FUNCTION)):
            if self._elements.setdefault(_id(element), element) is not element or not 0 < len(_id(element)) <= 200:
                raise Unreadable(element.line, "the id of a decision is missing, too long or not unique", "change it")
        self.decisions = {_id(decision): decision for decision in root.all(_DECISION)}
        if not self.decisions:
            raise Unreadable(root.line, "the file has no decision", "add one")
        spaced = (item.get("name") for item in root.walk() if item.tag in _NAMED and " " in item.get("name"))
        self._names = frozenset((*spaced, *map(_variable, self._elements.values())))
        if len(self._elements) > DECISIONS_MAX or len(self._names) > _NAMES_MAX:
            what = f"the file has more than {DECISIONS_MAX} decisions, or more than {_NAMES_MAX} names with spaces"
            raise Unreadable(root.line, what, "split it")
        self._compiled: dict[str, Decision] = {}
        self._checked: set[tuple[str, bool]] = set()

    def compile(self, decision_id: str, result_variable: str) -> Value:
        """Compiles a decision and those it requires to a value that evaluates to an object with the result variable."""
        if decision_id not in self.decisions:
            raise Unreadable(0, f"the file has no decision {decision_id[:100]}", "correct the id")
        requires: dict[str, tuple[str, ...]] = {}
        todo = [decision_id]
        while todo:
            if (current := todo.pop()) not in self._compiled:
                self._compiled[current] = self._decision(self._elements[current])
            if current not in requires:
                requires[current] = self._compiled[current].requires
                todo += requires[current]
        try:
            ordered = tuple(self._compiled[required] for required in TopologicalSorter(requires).static_order())
        except CycleError as error:
            first = self._elements[error.args[1][0]]
            raise Unreadable(first.line, f"the decision {_id(first)} requires itself", "remove a requirement") from None
        model = Model(ordered, result_variable, tuple(sorted(self._names)))
        return Value(Language.DMN, msgspec.json.encode(model).decode())

    def _decision(self, element: Element) -> Decision:
        """Compiles one decision or function element, with the ids that it requires, or raises Unreadable."""
        holder = element.child("dmn:encapsulatedLogic") or element
        logic: Table | str
        if (table := holder.child("dmn:decisionTable")) is not None:
            logic = self._table(table)
        elif (literal := holder.child("dmn:literalExpression")) is not None:
            logic = self._cell(literal)
        else:
            what = f"the decision {_id(element)} is neither a decision table nor a literal expression"
            raise Unreadable(element.line, what, "change it to one of the two")
        parameters = tuple(parameter.get("name") for parameter in holder.all("dmn:formalParameter"))
        is_function = element.tag == _FUNCTION
        requires = self._requirements(element)
        return Decision(_id(element), _variable(element), logic, requires, parameters if is_function else None)

    def _requirements(self, element: Element) -> tuple[str, ...]:
        """Returns the ids of the decisions and functions that an element requires. Raises Unreadable."""
        found = []
        for requirement in (*element.all("dmn:informationRequirement"), *element.all("dmn:knowledgeRequirement")):
            for link in (*requirement.all("dmn:requiredDecision"), *requirement.all("dmn:requiredKnowledge")):
                namespace, _, required = link.get("href").rpartition("#")
                if required not in self._elements or namespace not in ("", self.definitions.get("namespace")):
                    what = f"{required[:100]} is required, and is not a decision of this file"
                    raise Unreadable(link.line, what, "copy it into the file")
                found.append(required)
        return tuple(dict.fromkeys(found))

    def _table(self, table: Element) -> Table:
        policy, aggregation = table.get("hitPolicy") or "UNIQUE", table.get("aggregation")
        if policy not in decisions.HIT_POLICIES or aggregation not in ("", *decisions.AGGREGATIONS):
            what = f"the hit policy {f'{policy} {aggregation}'.strip()[:60]} is not known"
            raise Unreadable(table.line, what, f"use one of {', '.join(decisions.HIT_POLICIES)}")
        inputs = tuple(self._input(column.child("dmn:inputExpression") or column) for column in table.all("dmn:input"))
        outputs = tuple(self._output(column, ranked=policy in decisions.RANKED) for column in table.all("dmn:output"))
        if not outputs or (len(outputs) > 1 and len({output.name for output in outputs} - {""}) < len(outputs)):
            raise Unreadable(table.line, "the table has no output, or outputs without distinct names", "name each")
        aggregation = aggregation if policy == "COLLECT" else ""
        if aggregation and len(outputs) > 1:
            raise Unreadable(table.line, f"{aggregation} needs a table with one output", "remove the other outputs")
        rules = []
        for rule in table.all("dmn:rule"):
            tests = tuple(self._cell(entry, tests=True) for entry in rule.all("dmn:inputEntry"))
            results = tuple(self._cell(entry) for entry in rule.all("dmn:outputEntry"))
            if (len(tests), len(results)) != (len(inputs), len(outputs)):
                raise Unreadable(rule.line, "the rule does not have one entry for each column", "export the file again")
            rules.append(Rule(tests, results))
        return Table(inputs, outputs, tuple(rules), policy, aggregation)

    def _input(self, expression: Element) -> Input:
        """Compiles a table's input expression, noting whether its type is temporal."""
        return Input(self._cell(expression), expression.reference("typeRef") in _TEMPORAL)

    def _output(self, output: Element, *, ranked: bool) -> Output:
        priorities = self._cell(output.child("dmn:outputValues"), tests=True) if ranked else ""
        return Output(output.get("name"), priorities, self._cell(output.child("dmn:defaultOutputEntry")))

    def _cell(self, cell: Element | None, *, tests: bool = False) -> str:
        """Returns a cell's text after checking that it is FEEL, or "" for an empty one. Raises Unreadable."""
        if cell is None or (body := cell.child("dmn:text")) is None or body.text in ("", "-"):
            return ""
        language = cell.get("expressionLanguage") or self.definitions.get("expressionLanguage")
        if language and "feel" not in language[:200].lower():
            raise Unreadable(body.line, f"the expression is written in {language[:80]}", "write it in FEEL")
        if (body.text, tests) not in self._checked:
            self._budget.spend(evaluation.parse_cost(body.text))
            try:
                parse_cell(body.text, self._names, tests=tests)
            except ExpressionError as error:
                raise Unreadable(body.line, f"the expression cannot be read as FEEL: {error}", "") from None
            self._checked.add((body.text, tests))
        return body.text


def _id(element: Element) -> str:
    """Returns the element's ID, or its name if it has none."""
    return element.id or element.get("name")


def _variable(element: Element) -> str:
    """Returns the name of the variable that holds a decision's result; its id by default."""
    holder = element.child("dmn:variable") or (element if element.tag == _FUNCTION else None)
    return (holder.get("name") if holder else "") or _id(element)
