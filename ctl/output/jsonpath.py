"""Implements the commonly used subset of kubectl's JSONPath templates.

`{.items[*].metadata.name}`, `{.items[0]['status']}`, `{.a[1:3]}`, `{..name}`, `{.items[?(@.ready==true)].id}`,
`{range .items[*]}{.id}{"\\t"}{.nodeId}{"\\n"}{end}`, with text between the braces printed as it is. A path without a
match prints nothing. Several results of one path are joined by a space.
"""

import json
import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.ctl.arguments import usage

_PARTS: Final = re.compile(r"""\{((?:[^{}"']|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')*)\}|([^{}]+)""")
_STEP: Final = re.compile(
    r"""\.\.(?P<deep>[\w-]+|\*)"""
    r"""|\.(?P<field>[\w-]+(?:\\\.[\w/-]+)*|\*)"""
    r"""|\[(?P<index>-?\d+)\]|\[(?P<low>-?\d*):(?P<high>-?\d*)\]|\[(?P<all>\*)\]"""
    r"""|\[(?P<quote>['"])(?P<key>.*?)(?P=quote)\]"""
    r"""|\[\?\(@(?P<where>(?:\.[\w-]+)*)\s*(?:(?P<op>==|!=|<=|>=|<|>)\s*(?P<value>"[^"]*"|'[^']*'|[\w.+-]+)\s*)?\)\]"""
)

Step = Callable[[list[Any]], list[Any]]


@dataclass
class _Block:
    """Holds literal text, a path, or a range over a path with its body."""

    text: str = ""
    path: list[Step] | None = None
    inside: list[_Block] | None = field(default=None)


def parse(template: str) -> list[_Block]:
    """Parses a template into blocks. Raises InvalidArgument with the position of a syntax error."""
    if not template:
        raise usage("the jsonpath template is empty", "write one such as {.items[*].metadata.name}")
    if "{" not in template:
        template = "{" + (template if template.startswith((".", "[")) else f".{template}") + "}"
    blocks: list[_Block] = []
    open_ranges: list[list[_Block]] = []
    position = 0
    while position < len(template):
        found = _PARTS.match(template, position)
        if found is None:
            raise _syntax_error(template, position)
        inner, text = found[1], found[2]
        if text is not None:
            blocks.append(_Block(text=text))
        elif inner.strip() == "end":
            if not open_ranges:
                raise usage("{end} in the jsonpath template has no {range}")
            blocks = open_ranges.pop()
        elif inner.lstrip().startswith("range "):
            block = _Block(path=_parse_path(inner.strip()[len("range ") :].strip(), template), inside=[])
            blocks.append(block)
            open_ranges.append(blocks)
            assert block.inside is not None
            blocks = block.inside
        elif inner.strip()[:1] in ('"', "'"):
            blocks.append(_Block(text=_parse_literal(inner.strip(), template)))
        else:
            blocks.append(_Block(path=_parse_path(inner.strip(), template)))
        position = found.end()
    if open_ranges:
        raise usage("{range} in the jsonpath template has no {end}")
    return blocks


def render(template: str, value: object) -> str:
    return "".join(_render(parse(template), value))


def _render(blocks: list[_Block], value: object) -> Iterator[str]:
    """Yields the text of each block: literals, a path's results joined by spaces, and expanded ranges."""
    for block in blocks:
        if block.path is None:
            yield block.text
            continue
        results = [value]
        for step in block.path:
            results = step(results)
        if block.inside is None:
            yield " ".join(map(_as_text, results))
        else:
            for result in results:
                yield from _render(block.inside, result)


def _as_text(value: object) -> str:
    return value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)


def _syntax_error(template: str, position: int) -> Exception:
    return usage(
        f"cannot parse the jsonpath template at {template[position : position + 30]!r}",
        "write paths such as {.items[*].metadata.name}",
    )


def _parse_literal(text: str, template: str) -> str:
    """Returns the text of a single- or double-quoted literal, with its JSON escapes decoded."""
    quoted = text if text[0] == '"' else '"' + text[1:-1].replace('"', '\\"') + '"'
    try:
        return str(json.loads(quoted))
    except ValueError:
        raise _syntax_error(template, max(template.find(text), 0)) from None


def _parse_path(text: str, template: str) -> list[Step]:
    """Compiles a path into its steps, and raises a usage error for invalid syntax."""
    text = text.removeprefix("$").removeprefix("@")
    if text and text[0] not in ".[":
        text = "." + text
    steps: list[Step] = []
    position = 0
    if text == ".":
        return steps
    while position < len(text):
        found = _STEP.match(text, position)
        if found is None:
            raise _syntax_error(template, max(template.find(text[position:]), 0))
        steps.append(_compile_step(found))
        position = found.end()
    return steps


def _compile_step(found: re.Match[str]) -> Step:
    """Returns the function that maps a list of values to the results of the matched path step."""
    if found["deep"]:
        return lambda values: [hit for value in values for hit in _deep(value, found["deep"])]
    if found["all"] or found["field"] == "*":
        return lambda values: [item for value in values for item in _children(value)]
    if found["index"] is not None:
        number = int(found["index"])
        return lambda values: [
            items[number] for items in values if isinstance(items, list) and -len(items) <= number < len(items)
        ]
    if found["low"] is not None:
        low, high = (int(found[name]) if found[name] else None for name in ("low", "high"))
        return lambda values: [item for value in values if isinstance(value, list) for item in value[low:high]]
    if found["where"] is not None:
        return _filter(found)
    key = found["key"] if found["key"] is not None else found["field"].replace("\\.", ".")
    return lambda values: [value[key] for value in values if isinstance(value, dict) and key in value]


def _children(value: object) -> list[object]:
    """Returns a dictionary's values or a list's items, and an empty list for anything else."""
    if isinstance(value, dict):
        return list(value.values())
    return value if isinstance(value, list) else []


def _deep(value: object, key: str) -> Iterator[object]:
    """Yields the values of `key` at any depth, or every descendant for `*`."""
    if isinstance(value, dict) and key in value:
        yield value[key]
    for child in _children(value):
        if key == "*":
            yield child
        yield from _deep(child, key)


def _filter(found: re.Match[str]) -> Step:
    """Returns the step for `[?(...)]`, which keeps the children that satisfy the condition."""
    names = [name for name in found["where"].split(".") if name]
    operator, literal = found["op"], found["value"]
    wanted: Any = None
    if literal is not None:
        if literal[0] in "'\"":
            wanted = literal[1:-1]
        else:
            try:
                wanted = json.loads(literal)
            except ValueError:
                wanted = literal

    def holds(item: object) -> bool:
        """Returns whether the item has the filter's field, and its value passes the comparison, if any."""
        for name in names:
            if not isinstance(item, dict) or name not in item:
                return False
            item = item[name]
        return operator is None or _compare(item, operator, wanted)

    return lambda values: [item for value in values for item in _children(value) if holds(item)]


def _compare(left: Any, operator: str, right: Any) -> bool:
    """Applies the comparison; an ordering is False unless both are numbers or both are strings."""
    if operator in ("==", "!="):
        return (left == right) is (operator == "==")
    numbers = isinstance(left, int | float) and isinstance(right, int | float)
    if not numbers and not (isinstance(left, str) and isinstance(right, str)):
        return False
    return bool({"<": left < right, "<=": left <= right, ">": left > right, ">=": left >= right}[operator])
