"""Checks and evaluates the values of a graph."""

from __future__ import annotations

from typing import Any, Final

from cloudless.core import allowance
from cloudless.workflow.engine.model.graph import Language, Value
from cloudless.workflow.engine.values import json_values, templates
from cloudless.workflow.engine.values.budget import Budget
from cloudless.workflow.expressions import simple, tokens
from cloudless.workflow.expressions.cel import compiler, syntax
from cloudless.workflow.expressions.cel.interpreter import Interpreter
from cloudless.workflow.expressions.cel.values import to_result
from cloudless.workflow.expressions.context import Context, ExpressionError, References
from cloudless.workflow.expressions.feel import decisions
from cloudless.workflow.expressions.feel import interpreter as feel
from cloudless.workflow.expressions.feel import parser as feel_parser
from cloudless.workflow.expressions.meter import COST_MAX, Meter

# An expression that is no longer cached is parsed again, within an evaluation.
TEMPLATE_EXPRESSIONS_MAX: Final = 500
TEMPLATE_CHARS_MAX: Final = 32_768
_PARSE_COST: Final = 40
_EVALUATION_UNITS: Final = 10
_CEL_CHAR_COST: Final = 6
_FEEL_CHAR_COST: Final = 10


def value_of(template: object) -> Value:
    """Returns JSON as a Value: a template if its strings hold expressions, and otherwise a constant."""
    language = Language.TEMPLATE if any(templates.strings(template)) else Language.JSON
    return Value(language, json_values.encode(template))


def check(value: Value, budget: Budget | None = None) -> References:
    """Parses a value for a compiler, and returns what it refers to. Raises ExpressionError, OverBudget."""
    budget = budget or Budget()
    match value.language:
        case Language.JSON | Language.DMN:  # the DMN compiler checks each cell
            return References()
        case Language.CEL:
            return _check_cel(value.text, budget)
        case Language.TEMPLATE:
            texts = templates.strings(json_values.decode(value.text))
            expressions = dict.fromkeys(expression for text in texts for expression in templates.split(text)[1::2])
            if len(expressions) > TEMPLATE_EXPRESSIONS_MAX or sum(map(len, expressions)) > TEMPLATE_CHARS_MAX:
                raise ExpressionError(
                    f"a step can have {TEMPLATE_EXPRESSIONS_MAX} different expressions,"
                    f" of {TEMPLATE_CHARS_MAX:,} characters in all"
                )
            return References.union(_check_cel(expression, budget) for expression in expressions)
        case Language.FEEL | Language.SIMPLE:
            budget.spend(parse_cost(value.text))
            parse = feel_parser.parse if value.language is Language.FEEL else simple.parse
            return parse(value.text).references


def parse_cost(feel_text: str) -> int:
    return _PARSE_COST + _FEEL_CHAR_COST * min(len(feel_text), tokens.CHARS_MAX)


def _check_cel(text: str, budget: Budget) -> References:
    """Compiles a CEL expression at the budget's expense, and returns the names that it refers to."""
    cost = _PARSE_COST + _CEL_CHAR_COST * min(len(text), syntax.CHARS_MAX)

    def parse() -> tuple[References, int]:
        """Compiles the expression, and returns its references and the cost of checking it."""
        program = compiler.compiled(text)
        return program.references, cost + program.pattern_cost

    return budget.check(("cel", text), parse, failure_cost=cost + (COST_MAX if "matches" in text else 0))


def evaluate(value: Value, context: Context) -> Any:
    """Evaluates a value in the context, which it charges for that, and returns JSON data. Raises ExpressionError."""
    if value.language is Language.JSON:
        return json_values.decode(value.text)
    allowance.spend(
        _EVALUATION_UNITS + len(value.text) // (1 if value.language in (Language.FEEL, Language.SIMPLE) else 8)
    )
    if value.language in (Language.FEEL, Language.SIMPLE) and len(value.text) > tokens.SHORT_CHARS_MAX:
        allowance.spend(4 * len(value.text))
        context.charge(_FEEL_CHAR_COST * len(value.text))  # it may have left the cache
    if value.language is Language.DMN:  # its cells, about a third of the text, may have left the cache
        allowance.spend(len(value.text))
        context.charge(_FEEL_CHAR_COST * len(value.text) // 3)
    meter = Meter()
    try:
        match value.language:
            case Language.CEL:
                return meter.json(Interpreter(context, meter).run(value.text), to_result)
            case Language.TEMPLATE:
                return templates.fill(json_values.decode(value.text), Interpreter(context, meter), meter)
            case Language.FEEL:
                return feel.evaluate(value.text, context, meter)
            case Language.DMN:
                return decisions.evaluate(value.text, context, meter)
            case Language.SIMPLE:
                return simple.evaluate(value.text, context, meter)
    finally:
        context.charge(meter.cost)


def holds(value: Value, context: Context) -> bool:
    """Evaluates a condition. Raises ExpressionError."""
    result = evaluate(value, context)
    if not isinstance(result, bool):
        hint = "; a variable that it reads may not be set" if result is None else ""
        raise ExpressionError(f"the condition is neither true nor false{hint}")
    return result
