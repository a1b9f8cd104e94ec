"""Checks and evaluates the values of a graph."""

from __future__ import annotations

from typing import Any, Final

from cloudless.core.expressions import simple
from cloudless.core.expressions.cel import compiler
from cloudless.core.expressions.cel.interpreter import Interpreter
from cloudless.core.expressions.cel.values import to_json
from cloudless.core.expressions.context import Context, ExpressionError, References
from cloudless.core.expressions.feel import interpreter as feel
from cloudless.core.expressions.feel import parser as feel_parser
from cloudless.core.expressions.meter import Meter
from cloudless.core.workflow import json_values, templates
from cloudless.core.workflow.graph import Language, Value

# An expression that is no longer cached is parsed again, within an evaluation.
TEMPLATE_EXPRESSIONS_MAX: Final = 500
TEMPLATE_CHARS_MAX: Final = 32_768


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
            if len(expressions) > TEMPLATE_EXPRESSIONS_MAX or sum(map(len, expressions)) > TEMPLATE_CHARS_MAX:
                raise ExpressionError(
                    f"a step can have {TEMPLATE_EXPRESSIONS_MAX} different expressions,"
                    f" of {TEMPLATE_CHARS_MAX:,} characters in all"
                )
            return References.union(compiler.compiled(each).references for each in expressions)
        case Language.FEEL:
            return feel_parser.parse(value.text).references
        case Language.SIMPLE:
            return simple.parse(value.text).references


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
            case Language.FEEL:
                return feel.evaluate(value.text, context, meter)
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
