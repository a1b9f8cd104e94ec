"""Hides the values of the fields that `Definition.mask` names, also where a step has copied them into other text,
and text that matches a pattern of `Definition.redact`."""

from __future__ import annotations

import contextlib
import json
from collections.abc import Iterable, Iterator
from typing import Any, Final

from cloudless.core import allowance
from cloudless.host import expression_libraries
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import STEP_STATE, VARIABLE, Run
from cloudless.workflow.engine.payloads import redaction
from cloudless.workflow.engine.values import json_values

MASKED: Final = redaction.MASKED
COPY_CHARS_MIN: Final = 4  # a shorter value would match unrelated text
_COPIES_BYTES_MAX: Final = 128 * 2**10  # above it, all text is masked
_PATTERN_BYTES_MAX: Final = 64 * 2**20


class Mask:
    """Masks fields by name, at any depth and in any case. Call `learn` with all values before masking any."""

    def __init__(self, names: Iterable[str], patterns: Iterable[str] = ()) -> None:
        self._redacted = tuple(patterns)
        self._names = frozenset(name.casefold() for name in names)
        self._copies: set[str] = set()
        self._copies_bytes = 0
        self._pattern: Any = None

    def __bool__(self) -> bool:
        return bool(self._names or self._redacted)

    def learn(self, text: str, *, name: str = "") -> None:
        """Notes the masked values in JSON text, which is the value of the field `name`."""
        if not self._names or not text:
            return
        allowance.spend(len(text) // 4)
        for value in self._hidden(json_values.decode(text), name.casefold() in self._names):
            if len(value) >= COPY_CHARS_MIN and value not in self._copies:
                self._copies.add(value)
                self._copies_bytes += json_values.size(value)
                self._pattern = None

    def _hidden(self, value: object, hidden: bool) -> Iterator[str]:
        """Yields, as text, each string and number that lies below a masked field."""
        if isinstance(value, dict):
            for name, item in value.items():
                yield from self._hidden(item, hidden or name.casefold() in self._names)
        elif isinstance(value, list):
            for item in value:
                yield from self._hidden(item, hidden)
        elif hidden and value is not None and not isinstance(value, bool):
            yield str(value)

    def text(self, text: str) -> str:
        """Returns the text with the learnt values and the matches of the patterns masked."""
        return self._redact(self._without_copies(text))

    def _redact(self, text: str) -> str:
        """Returns the text with the matches of the `redact` patterns hidden, and charges the work."""
        allowance.spend(len(self._redacted) * len(text) // 4)
        return redaction.redact(text, self._redacted)

    def _without_copies(self, text: str) -> str:
        """Masks every copy of a hidden value in a text."""
        if not self._copies or len(text) < COPY_CHARS_MIN:
            return text
        if self._copies_bytes > _COPIES_BYTES_MAX:
            return MASKED
        allowance.spend(len(text) // 4)
        if self._pattern is None:
            self._pattern = _any_of(self._copies)
        return str(self._pattern.sub(MASKED, text))

    def json(self, text: str) -> str:
        """Returns JSON text with its sensitive fields and values masked."""
        return json_values.encode(self.value(json_values.decode(text))) if self and text else text

    def _hides(self, field: str) -> bool:
        return field.casefold() in self._names or (field == redaction.UNSTRUCTURED and bool(self))

    def value(self, value: Any) -> Any:
        """Returns a JSON value with its sensitive fields and values masked."""
        allowance.spend(1)
        if isinstance(value, dict):
            return {self.text(name): MASKED if self._hides(name) else self.value(item) for name, item in value.items()}
        if isinstance(value, list):
            return [self.value(item) for item in value]
        if isinstance(value, str):
            return self.text(value)
        if self._redacted and isinstance(value, int) and self._redact(str(value)) == MASKED:
            return MASKED
        return MASKED if value is not None and not isinstance(value, bool) and str(value) in self._copies else value


def _any_of(values: Iterable[str]) -> object:
    """Compiles a regular expression that matches any of the values, also in JSON-escaped form."""
    re2 = expression_libraries.re2()  # its time does not grow with the number of values
    options = re2.Options()
    options.longest_match, options.max_mem = True, _PATTERN_BYTES_MAX
    # Text that was made from JSON has a value in its escaped form.
    forms = {form for value in values for form in (value, json.dumps(value)[1:-1], json_values.encode(value)[1:-1])}
    return re2.compile("|".join(map(re2.escape, sorted(forms))), options)


def mask_of(graph: Graph, run: Run) -> Mask:
    """Returns the workflow's mask, which has learnt the values that the run holds now."""
    mask = Mask(graph.definition.mask, graph.definition.redact)
    for values in run.values.values() if mask else ():
        for name, text in values.items():
            if not name.startswith(STEP_STATE):
                with contextlib.suppress(json.JSONDecodeError):  # not every value of a token is JSON
                    mask.learn(text, name=name.removeprefix(VARIABLE) if name.startswith(VARIABLE) else "")
    return mask
