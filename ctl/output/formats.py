"""Converts protobuf messages to plain values and renders the `-o` formats."""

import json
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.output import table

FORMATS: Final = ("table", "wide", "json", "yaml", "name")
DATA_FORMATS: Final = ("table", "json", "yaml")
_LOWER: Final = frozenset({"DeviceClass", "Role", "Severity", "WorkloadType"})
_AS_IS: Final = frozenset({"Protocol"})


def word(enum: Any, number: int) -> str:
    """Returns an enum value as the domain and manifests spell it, or "" if it is unspecified."""
    value = enum.values_by_number.get(number)
    if number == 0 or value is None:
        return ""
    name = value.name.removeprefix(enum.values_by_number[0].name.removesuffix("UNSPECIFIED"))
    if enum.name in _AS_IS:
        return str(name)
    if enum.name in _LOWER:
        return str(name).lower()
    return "".join(part.capitalize() for part in name.split("_"))


def field_word(message: Any, field: str) -> str:
    """Returns the value of a message's enum field as manifests spell it."""
    return word(message.DESCRIPTOR.fields_by_name[field].enum_type, getattr(message, field))


def plain(message: Any) -> dict[str, Any]:
    """Converts a message to JSON values, with lowerCamelCase keys and unquoted numbers. Omits only absent messages."""
    values: dict[str, Any] = {}
    for field in message.DESCRIPTOR.fields:
        value = getattr(message, field.name)
        if field.is_repeated:
            if field.message_type is not None and field.message_type.GetOptions().map_entry:
                values[field.json_name] = dict(value)
            else:
                values[field.json_name] = [_plain_value(field, item) for item in value]
        elif not field.has_presence or message.HasField(field.name):
            values[field.json_name] = _plain_value(field, value)
    return values


def _plain_value(field: Any, value: Any) -> object:
    """Converts one field value: a message to plain data, an enum to its word, and bytes to Base64."""
    if field.message_type is not None:
        return plain(value)
    if field.enum_type is not None:
        return word(field.enum_type, value)
    if isinstance(value, bytes):
        import base64

        return base64.b64encode(value).decode()
    return value


def check(text: str) -> str:
    """Validates a value of `-o`. Raises InvalidArgument."""
    if text.startswith("jsonpath="):
        from cloudless.ctl.output import jsonpath

        jsonpath.parse(text.removeprefix("jsonpath="))
        return text
    return check_choice(text, (*FORMATS, "jsonpath=TEMPLATE"))


def check_choice(text: str, choices: Sequence[str]) -> str:
    """Returns the value of `-o` if it is among `choices`. Raises InvalidArgument otherwise."""
    if text not in choices:
        raise usage(f"-o: unknown format {text!r}", f"use {either(choices)}")
    return text


def either(choices: Sequence[str]) -> str:
    """Joins the choices as `a, b or c`."""
    return f"{', '.join(choices[:-1])} or {choices[-1]}"


def print_data(app: App, format: str, value: Any) -> None:
    """Prints `value` as JSON if that is the format, and as YAML otherwise."""
    app.print(to_json(value) if format == "json" else to_yaml(value).rstrip("\n"))


def print_result(app: App, format: str, value: Any, *lines: str) -> None:
    """Prints the lines for `-o table`, and `value` for the other formats."""
    if format == "table":
        app.print_lines(lines)
    else:
        print_data(app, format, value)


def print_list(
    app: App,
    format: str,
    values: Iterable[object],
    header: Sequence[str],
    rows: Sequence[Sequence[object]],
    *,
    empty: str = "",
    no_headers: bool = False,
) -> None:
    """Prints the rows for `-o table`, or the note `empty` if there are none, and `values` for the other formats."""
    if format != "table":
        print_data(app, format, {"items": list(values)})
    elif empty and not rows:
        app.note(empty)
    else:
        table.show(app, header, rows, show_header=not no_headers)


def print_change(app: App, format: str, item: Any, *, data: Callable[[Any], Any], name: Callable[[Any], str]) -> None:
    """Prints one item of a watch, as a document of its own."""
    if format == "json":
        app.print(to_json(data(item)))
    elif format == "yaml":
        app.print("---\n" + to_yaml(data(item)), end="")
    else:
        show_data(app, format, [item], single=True, data=data, name=name)


def print_documents(app: App, format: str, values: Sequence[object]) -> None:
    """Prints `{"items": [...]}` for json, and one document for each value for yaml."""
    if format == "json":
        app.print(to_json({"items": values}))
    else:
        app.print("---\n".join(map(to_yaml, values)), end="")


def to_json(value: Any) -> str:
    return json.dumps(value, indent=2, ensure_ascii=False)


def to_yaml(value: Any) -> str:
    from cloudless.manifest.encode import to_yaml as write

    return write(value)


def show_data(
    app: App,
    format: str,
    items: Sequence[Any],
    *,
    single: bool,
    data: Callable[[Any], dict[str, Any]],
    name: Callable[[Any], str],
) -> None:
    """Prints resources as json, yaml, name or jsonpath. JSON is always `{"items": [...]}`, so that programs need one
    shape; YAML is one document per resource, which `apply -f` reads back; a jsonpath sees the resource when one was
    named, else the list."""
    if format == "name":
        for item in items:
            app.print(name(item))
        return
    values = [data(item) for item in items]
    if format in ("json", "yaml"):
        print_documents(app, format, values)
    else:
        from cloudless.ctl.output import jsonpath

        template = format.removeprefix("jsonpath=")
        app.print(jsonpath.render(template, values[0] if single and len(values) == 1 else {"items": values}), end="")
        if not template.endswith("\n"):
            app.print()
