"""Reads the fields of a Camunda form (form-js) as a JSON Schema, so that a user task can ask for and check them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from cloudless.resources.workflow.bpmn.files import form_of
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.workflow.engine.values import json_values, schemas
from cloudless.workflow.engine.values.budget import Budget, OverBudget
from cloudless.workflow.expressions.context import Context, Detached, ExpressionError
from cloudless.workflow.expressions.feel import interpreter as feel
from cloudless.workflow.expressions.meter import Meter

_TYPES: Final = {
    **dict.fromkeys(("textfield", "textarea", "datetime"), "string"),
    **dict.fromkeys(("checklist", "taglist", "dynamiclist"), "array"),
    "number": "number",
    "checkbox": "boolean",
}
_LIMITS: Final = {"min": "minimum", "max": "maximum", "minLength": "minLength", "maxLength": "maxLength"}
_FORMATS: Final = {"email": r"^[^@\s]+@[^@\s]+$", "phone": r"(\+|00)[1-9][0-9]{4,}$"}
_DEPTH_MAX: Final = 16
_DIGITS_MAX: Final = 15


def schema_text(spec: WorkflowSpec, headers: Mapping[str, str], variables: object) -> str:
    """Returns the JSON Schema of a task's form, with the fields in the form's order; "" if it has no readable form."""
    text = form_of(spec, headers)
    try:
        return (
            json.dumps(_without_set_defaults(schema_of(json.loads(text)), variables), allow_nan=False) if text else ""
        )
    except (ValueError, RecursionError):  # nothing has checked an embedded form
        return ""


def _without_set_defaults(schema: dict[str, Any], value: Any) -> dict[str, object]:
    """Removes, in place, the default of each field that a variable fills, as a form would not show it."""
    if value is not None:
        schema.pop("default", None)
    for name, field in schema.get("properties", {}).items() if isinstance(value, dict) else ():
        _without_set_defaults(field, value.get(name))
    return schema


def schema_of(form: object, context: Context | None = None) -> dict[str, Any]:
    """Returns a form's JSON Schema. Without a `context`, the rules that are expressions are left out."""
    schema: dict[str, Any] = {}
    _Reader(context).add_components(schema, form, [], 0, shown=True)
    return schema


def violation(form: str, *, answer: dict[str, Any], variables: dict[str, Any], now_ms: int) -> str | None:
    """Returns the first rule that the answer breaks, or None. The task's variables also fill required fields."""
    try:
        schema = schema_of(json.loads(form), Detached(now_ms, variables | answer))
        kept = _filled({name: value for name, value in variables.items() if name not in answer})
        text = schemas.check(schema | {"required": [name for name in schema.get("required", ()) if name not in kept]})
    except (ValueError, RecursionError, OverBudget):  # an unusable form must not keep its task open
        return None
    return schemas.violation(text, json_values.encode(_filled(answer)))


def submitted(form: str, *, answer: dict[str, Any], variables: dict[str, Any], now_ms: int) -> dict[str, Any]:
    """Returns the answer with the values that a form has for untouched checkboxes and lists.

    Other defaults are left to the client, because only it knows whether the user has cleared the field.
    """
    try:
        return _completed(schema_of(json.loads(form), Detached(now_ms, variables | answer)), answer, variables)
    except (ValueError, RecursionError):
        return answer


def _completed(schema: dict[str, Any], answer: dict[str, Any], variables: dict[str, Any]) -> dict[str, object]:
    """Returns the answer with values for the checkboxes and lists that neither it nor a variable sets."""
    result = dict(answer)
    for name, field in schema.get("properties", {}).items():
        given, known = answer.get(name), variables.get(name)
        if "properties" in field:
            if isinstance(given, dict | None) and isinstance(known, dict | None):
                inner = _completed(field, given or {}, known or {})
                result |= {name: (known or {}) | inner} if inner else {}  # it replaces the whole variable
        elif isinstance(given, list) and "properties" in field.get("items", ()):
            result[name] = [_completed(field["items"], row, {}) if isinstance(row, dict) else row for row in given]
        elif name not in answer and known is None and field.get("type") in ("boolean", "array"):
            result[name] = [] if field["type"] == "array" else field.get("default") is True
    return result


def _filled(value: object) -> Any:
    """Returns the value without the fields that were left empty, to which only `required` applies."""
    if isinstance(value, dict):
        return {name: _filled(item) for name, item in value.items() if item not in (None, "", [])}
    return [_filled(item) for item in value] if isinstance(value, list) else value


class _Reader:
    """Converts a form's components to a schema. All of its expressions and patterns share one limit of work."""

    def __init__(self, context: Context | None) -> None:
        self._context, self._meter, self._budget = context, Meter(), Budget()

    def add_components(self, schema: dict[str, Any], owner: Any, path: list[str], depth: int, *, shown: bool) -> None:
        """Adds the owner's components to `schema`, recursively. `shown` means that the owner is known to be visible."""
        for component in _objects(owner, "components") if depth <= _DEPTH_MAX else ():
            key = component.get("key") or component.get("path")
            own = [*path, *key.split(".")] if key and isinstance(key, str) else path
            barriers = _part(component, "conditional").get("hide"), component.get("readonly"), component.get("disabled")
            locks = [self._value(barrier or False) for barrier in barriers]
            if True in locks:
                continue
            editable = shown and all(lock is False for lock in locks)
            if component.get("type") == "group":
                self.add_components(schema, component, own, depth + 1, shown=editable)
            elif own is not path and len(own) <= _DEPTH_MAX and component.get("type") not in ("button", "expression"):
                required = editable and bool(_part(component, "validate").get("required"))
                field = _field(schema, own, required=required)
                field.update(_described(component, required=required) | self._rules(component))
                if (
                    editable or component.get("type") == "checkbox"
                ):  # clients would submit the default of a hidden field
                    field.update(_default(component))
                if component.get("type") == "dynamiclist":
                    context, self._context = self._context, None  # the expressions of a row read that row
                    self.add_components(field.setdefault("items", {}), component, [], depth + 1, shown=editable)
                    self._context = context

    def _value(self, given: object) -> Any:
        """Evaluates a FEEL expression, giving None if that fails, and returns any other value as it is."""
        if not (isinstance(given, str) and given.startswith("=")):
            return given
        try:
            self._meter.spend(len(given))
            return None if self._context is None else feel.evaluate(given[1:], self._context, self._meter)
        except ExpressionError:
            return None

    def _rules(self, component: dict[str, object]) -> dict[str, Any]:
        """Returns the JSON Schema keywords for a component's validation rules."""
        given, digits = _part(component, "validate"), component.get("decimalDigits")
        rules = {keyword: _number(self._value(given.get(name))) for name, keyword in _LIMITS.items()}
        rules["pattern"] = _FORMATS.get(str(given.get("validationType"))) or given.get("pattern") or None
        precision = float(f"1e-{digits}") if type(digits) is int and 0 <= digits <= _DIGITS_MAX else None
        rules["multipleOf"] = _number(component.get("increment")) or precision
        return {keyword: rule for keyword, rule in rules.items() if rule is not None and self._usable(keyword, rule)}

    def _usable(self, keyword: str, rule: object) -> bool:
        """Returns whether the schema validator supports the rule; it rejects a pattern with a lookahead, for
        example."""
        try:
            schemas.check({keyword: rule}, self._budget)
        except (ExpressionError, OverBudget):
            return False
        return True


def _field(schema: dict[str, Any], path: list[str], *, required: bool) -> dict[str, Any]:
    """Returns the schema of the field at `path`, adding it and, if asked, marking each level as required."""
    for name in path:
        if required and name not in schema.setdefault("required", []):
            schema["required"].append(name)
        schema = schema.setdefault("properties", {}).setdefault(name, {})
    return schema


def _described(component: dict[str, object], *, required: bool) -> dict[str, Any]:
    """Returns the schema keywords for a component's type, choices, title and description."""
    kind, choices = str(component.get("type")), [option.get("value") for option in _objects(component, "values")]
    found = {
        "type": _TYPES.get(kind),
        "enum": [True] if kind == "checkbox" and required else kind in ("radio", "select") and choices,
        "items": kind in ("checklist", "taglist") and choices and {"enum": choices},
        "uniqueItems": kind in ("checklist", "taglist") and bool(choices),
        "title": component.get("label"),
        "description": component.get("description"),
    }
    return {name: value for name, value in found.items() if value}


def _default(component: dict[str, object]) -> dict[str, Any]:
    """Returns the `default` keyword for a component's default value, or {} if it has none."""
    given = component.get("defaultValue")
    default = _number(given) if component.get("type") == "number" else given
    return {"default": default} if isinstance(default, str | int | float) and default != "" else {}


def _number(value: object) -> object:
    """Returns the value as a number, or None. It parses text, as which the form editor saves some numbers."""
    try:
        value = json.loads(value) if isinstance(value, str) else value
    except ValueError:
        return None
    return value if type(value) in (int, float) else None


def _part(component: dict[str, object], name: str) -> dict[str, Any]:
    """Returns the object under `name`, or {} if there is none."""
    return part if isinstance(part := component.get(name), dict) else {}


def _objects(owner: object, name: str) -> list[dict[str, Any]]:
    """Returns the objects in the list under `name`, ignoring values of other types."""
    items = owner.get(name) if isinstance(owner, dict) else None
    return [item for item in items if isinstance(item, dict)] if isinstance(items, list) else []
