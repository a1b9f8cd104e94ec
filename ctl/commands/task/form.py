"""Asks on a terminal for the fields that a form's JSON Schema names."""

import difflib
import json
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.output.table import safe
from cloudless.ctl.resources.run import values
from cloudless.errors import CloudlessError
from cloudless.workflow.engine.values import json_values


@dataclass(frozen=True, slots=True)
class Field:
    path: tuple[str, ...]
    schema: dict[str, Any]
    required: bool

    @property
    def name(self) -> str:
        return ".".join(self.path)


def fields(schema: Any, path: tuple[str, ...] = (), *, required: bool = True) -> list[Field]:
    """Returns the schema's fields, including nested ones.

    A stored schema sorts its names, so the order follows `required`, then the rest.
    """
    properties = schema.get("properties") if isinstance(schema, dict) else None
    if not isinstance(schema, dict) or (not isinstance(properties, dict) and "required" not in schema):
        return []
    needed, found = schema.get("required", []), []
    for name in dict.fromkeys((*needed, *(properties or ()))):
        own, wanted = (properties or {}).get(name), required and name in needed
        nested = fields(own, (*path, name), required=wanted)
        found += nested or [Field((*path, name), own if isinstance(own, dict) else {}, wanted)]
    return found


def check_names(app: App, schema: object, sets: Sequence[str]) -> None:
    """Refuses a `--set` name that looks like a misspelling of an unanswered field; an answer may have other names.

    Without a terminal it only warns, because a script may mean that name.
    """
    given, known = {text.partition("=")[0].strip() for text in sets}, {field.name for field in fields(schema)}
    for name in sorted(given - known):
        nested = any(name.startswith(f"{other}.") or other.startswith(f"{name}.") for other in known)
        if not nested and (close := difflib.get_close_matches(name, known - given, n=1, cutoff=0.8)):
            problem, guess = safe(f"the form has no field {name!r}"), safe(f"did you mean {close[0]!r}?")
            if sys.stdin.isatty():
                raise usage(problem, f"{guess} To set another variable, give the answer with -f")
            app.note(f"warning: {problem}; {guess}")


def add_defaults(schema: object, answer: object) -> None:
    """Adds the schema's defaults to the answer, except for checkboxes, which only the coordinator knows to be
    hidden."""
    for field in fields(schema):
        if field.schema.get("type") != "boolean" and "default" in field.schema:
            target = answer
            for name in field.path[:-1]:
                target = target.setdefault(name, {}) if isinstance(target, dict) else None
            if isinstance(target, dict):
                target.setdefault(field.path[-1], field.schema["default"])


def cells(field: Field) -> list[str]:
    """Returns a form field's table row: name, expected value, whether required, and description."""
    return [field.name, _expected(field), "yes" if field.required else "", _about(field)]


def _about(field: Field) -> str:
    """Returns the field's title and description."""
    return ": ".join(str(field.schema[key]) for key in ("title", "description") if key in field.schema)


def _expected(field: Field) -> str:
    """Returns the field's allowed values or type, as text."""
    if "enum" in field.schema:
        return " | ".join(map(_shown, field.schema["enum"]))
    type = field.schema.get("type", "any")
    return " or ".join(type) if isinstance(type, list) else str(type)


def _shown(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def ask(app: App, asked: list[Field]) -> dict[str, Any]:
    """Prompts for each field until its value is valid, and returns the answer. Raises EOFError if the input ends."""
    answer: dict[str, Any] = {}
    for field in asked:
        if about := _about(field):
            app.note(safe(f"# {about}"))
        for value in _answer(app, field):
            target = answer
            for name in field.path[:-1]:
                target = target.setdefault(name, {})
            target[field.path[-1]] = value
    return answer


def _answer(app: App, field: Field) -> list[object]:
    """Prompts for one field, and returns a list with its value, or an empty list if it is omitted."""
    type, default = field.schema.get("type"), [field.schema["default"]] if "default" in field.schema else []
    expected = "y/n" if type == "boolean" else f"{type}, as JSON" if type in ("array", "object") else _expected(field)
    suffix = f" [{_shown(default[0])}]" if default else "" if field.required else " [optional]"
    while True:
        sys.stderr.write(safe(f"{field.name} ({expected}){suffix}: "))
        sys.stderr.flush()
        if not (line := sys.stdin.readline()):
            raise EOFError
        if not (text := line.strip()):
            if default or not field.required:
                return default
            app.note("  it is required")
            continue
        value = values.typed(text, field.schema)
        if (why := _violation(field, value)) is None:
            return [value]
        app.note(safe(f"  {field.name}{why[1:]}" if why.startswith("$") else f"  {why}"))


def _violation(field: Field, value: object) -> str | None:
    """Returns why the value violates the field's schema, or None if it is valid or cannot be checked here."""
    from cloudless.workflow.engine.values import schemas

    if "$ref" in json_values.encode(field.schema):  # it refers to the whole form, which the coordinator checks
        return None
    try:
        return schemas.violation(json_values.encode(field.schema), json_values.checked(value, "the value"))
    except CloudlessError as error:
        return error.message
    except ImportError:  # a compiled dependency is missing on this machine; the coordinator checks anyway
        return None
