"""Checks and evaluates the values of a graph."""

from __future__ import annotations

from typing import Any

from cloudless.core.expressions.cel import compiler
from cloudless.core.expressions.cel.interpreter import Interpreter
from cloudless.core.expressions.cel.values import to_json
from cloudless.core.expressions.context import Context, ExpressionError, References
from cloudless.core.expressions.meter import Meter
from cloudless.core.workflow import json_values, templates
from cloudless.core.workflow.graph import Language, Value


def value_of(template: Any) -> Value:
    """The value for JSON whose strings may hold expressions."""
    language = Language.TEMPLATE if any(templates.strings(template)) else Language.JSON
    return Value(language, json_values.encode(template))


def check(value: Value) -> References:
    """For compilers. Raises ExpressionError if the value can never be evaluated."""
    match value.language:
        case Language.JSON:
            return References()
        case Language.CEL:
            return compiler.compiled(value.text).references
        case Language.TEMPLATE:
            texts = templates.strings(json_values.decode(value.text))
            expressions = dict.fromkeys(each for text in texts for each in templates.split(text)[1::2])
            return References.union(compiler.compiled(each).references for each in expressions)
    raise ExpressionError(f"{value.language} is not supported")


def evaluate(value: Value, context: Context) -> Any:
    """A JSON value. Raises ExpressionError."""
    if value.language is Language.JSON:
        return json_values.decode(value.text)
    meter = Meter()
    try:
        match value.language:
            case Language.CEL:
                return meter.json(Interpreter(context, meter).run(value.text), to_json)
            case Language.TEMPLATE:
                return templates.fill(json_values.decode(value.text), Interpreter(context, meter), meter)
        raise ExpressionError(f"{value.language} is not supported")
    finally:
        context.charge(meter.cost)


def holds(value: Value, context: Context) -> bool:
    """Evaluates a condition. Raises ExpressionError."""
    result = evaluate(value, context)
    if not isinstance(result, bool):
        raise ExpressionError("the condition is neither true nor false")
    return result
