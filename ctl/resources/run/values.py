"""Builds a JSON value from `--input`, `-f` and `--set`: a run's input, its variables, or the answer to a form."""

import json
from collections.abc import Callable, Sequence
from typing import Any, Final

from cloudless.core.syntax import saved_text
from cloudless.ctl.arguments import read_input, usage
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.limits import VALUE_BYTES_MAX

FILE_BYTES_MAX: Final = 16 * VALUE_BYTES_MAX  # room for indentation, comments and UTF-16
_YES: Final = {"y": True, "yes": True, "true": True, "n": False, "no": False, "false": False}


def build(what: str, *, text: str = "", file: str = "", sets: Sequence[str] = (), schema: Callable[[], object]) -> Any:
    """Returns the value of the text or file, with `--set` applied. `schema` is called only for `--set`, and may return
    None."""
    if text and file:
        raise usage("give either a value or a file, not both", "--set changes single fields of either")
    value = _parse(text, "--input") if text else _read(file) if file else None
    if sets:
        if value is not None and not isinstance(value, dict):
            raise usage(f"--set needs an object, but {what} is not one")
        value, known = value or {}, schema()
        for assignment in sets:
            _set(value, assignment, known)
    return value


def typed(text: str, schema: object) -> object:
    """Returns the text as a string if the schema requires one; otherwise parsed as JSON, falling back to a string."""
    if isinstance(schema, dict):
        types, choices = schema.get("type"), schema.get("enum")
        if types == "string" or (isinstance(choices, list) and text in choices):
            return text
        if isinstance(types, list) and set(types) == {"string", "null"} and text != "null":
            return text
        if types == "boolean" and text.lower() in _YES:
            return _YES[text.lower()]
    try:
        return _json(text)
    except ValueError, RecursionError:
        return text


def _set(value: dict[str, Any], assignment: str, schema: object) -> None:
    """Applies one `NAME=VALUE` assignment to `value`. Dots in the name select nested fields."""
    path, equals, text = assignment.partition("=")
    *outer, last = names = path.strip().split(".")
    if not equals or not all(names):
        raise usage(
            f"--set: {assignment[:60]!r} is not of the form NAME=VALUE",
            "a dot selects a nested field, as in customer.id=7",
        )
    for name in names:
        properties = schema.get("properties") if isinstance(schema, dict) else None
        schema = properties.get(name) if isinstance(properties, dict) else None
    for name in outer:
        value = value.setdefault(name, {})
        if not isinstance(value, dict):
            raise usage(f"--set {path}: {name} is not an object")
    value[last] = typed(text, schema)


def _read(file: str) -> object:
    """Returns the parsed value of a JSON or YAML file, or of stdin for "-"."""
    name = "stdin" if file == "-" else file
    data = read_input(file, FILE_BYTES_MAX + 1, "-f takes a JSON or YAML file, or - for stdin")
    if len(data) > FILE_BYTES_MAX:
        limit = f"{name} is too large: a value may have {VALUE_BYTES_MAX // 1024} KiB"
        raise InvalidArgument(limit, reason="ValueTooLarge", remedy="put large data into a bucket, and pass its key")
    try:
        text = saved_text.decode(data)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise usage(f"{name}:{line}: the file is not UTF-8 text", "save it as UTF-8") from None
    return _parse(text, name)


def _parse(text: str, name: str) -> object:
    """Parses JSON or YAML. Text that looks like JSON must be valid JSON, because YAML would silently misread its
    mistakes."""
    if not text.strip():
        raise usage(f"{name} is empty", "write a JSON or YAML value, such as {}")
    try:
        return _json(text)
    except RecursionError:
        raise usage(f"{name} is nested too deeply") from None
    except ValueError as error:
        if name.lower().endswith(".json") or (text.lstrip()[:1] in ("{", "[") and not name.endswith((".yaml", ".yml"))):
            where = f"{name}:{error.lineno}" if isinstance(error, json.JSONDecodeError) else name
            cause = f"{error.msg} at column {error.colno}" if isinstance(error, json.JSONDecodeError) else error
            raise usage(f"{where}: this is not valid JSON: {cause}", _json_remedy(text, error)) from None
    return _yaml(text, name)


def _json_remedy(text: str, error: ValueError) -> str:
    if not isinstance(error, json.JSONDecodeError):
        return "correct it, or leave it out"
    rest = text[error.pos :]
    if rest.startswith("```"):
        return "remove the lines of the Markdown code fence"
    if rest.startswith(("//", "/*", "#")):
        return "remove the comment: JSON has none"
    if rest.startswith(("}", "]")) and text[: error.pos].rstrip().endswith(","):
        return "remove the comma after the last item"
    return 'write one value, with names and text in double quotes, as in {"id": 7}'


def _json(text: str) -> object:
    """Parses JSON, and raises ValueError also for duplicate names, NaN and Infinity."""

    def unique(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
        """Returns the pairs as a dict, and raises ValueError for a duplicate key."""
        found: dict[str, Any] = {}
        for key, value in pairs:
            if key in found:
                raise ValueError(f"the name {key[:60]!r} appears twice")
            found[key] = value
        return found

    def refuse(constant: str) -> None:
        raise ValueError(f"{constant} is not a valid number")

    return json.loads(text, object_pairs_hook=unique, parse_constant=refuse)


def _yaml(text: str, name: str) -> object:
    """Parses a YAML mapping or list into plain values, and raises a usage error for anything else."""
    from cloudless.yamlfile.document import load_document
    from cloudless.yamlfile.loader import Mapping, Node, Scalar

    def plain(node: Node) -> Any:
        if isinstance(node, Mapping):
            return {key: plain(item) for key, item in node.items.items()}
        if not isinstance(node, Scalar):
            return [plain(item) for item in node.items]
        if node.kind in ("int", "float"):
            return int(node.text) if node.kind == "int" else float(node.text)
        return None if node.kind == "null" else node.text.lower() == "true" if node.kind == "bool" else node.text

    try:
        document = load_document(text.encode(), name)
        if document is None:
            raise usage(f"{name} is empty", "write a JSON or YAML value, such as {}")
        if isinstance(document, Scalar):  # any text, CSV too, is a YAML string
            raise usage(
                f"{name} is neither JSON nor a YAML mapping or list", 'write {"id": 7}, or text in double quotes'
            )
        return plain(document)
    except ValueError as error:
        raise usage(str(error)) from None
