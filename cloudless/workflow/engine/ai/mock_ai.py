"""Implements the `mock` provider of `ai` steps. Its answers follow from the prompt and the schema alone."""

from __future__ import annotations

import hashlib
import math
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from cloudless.workflow.engine.values import json_values

GOOD: Final = "good"
OFF_SCHEMA: Final = "offSchema"  # never meets a schema that can be missed
SLOW: Final = "slow"
FAIL_ONCE: Final = "failOnce"  # the first attempt of a step fails as an overloaded server does
MODES: Final = (GOOD, OFF_SCHEMA, SLOW, FAIL_ONCE)
SLOW_MS: Final = 30_000

_DEPTH_MAX: Final = 16
_SIZE_MAX: Final = 20_000  # values and characters that an example may have; a schema can ask for any number


@dataclass(frozen=True, slots=True)
class Reply:
    """Holds what a server would answer after `delay_ms`. Tokens are counted as words."""

    text: str = ""
    prompt_tokens: int = 0
    completion_tokens: int = 0
    delay_ms: int = 0
    unavailable: bool = False


def reply(mode: str, prompt: str, schema: object, *, attempt: int) -> Reply:
    """Returns the mock provider's reply. `schema` is None for plain text. `attempt` is the step's, from 1."""
    if mode == FAIL_ONCE and attempt <= 1:
        return Reply(unavailable=True)
    word = f"mock-{hashlib.sha256(prompt.encode()).hexdigest()[:8]}"
    if schema is None:
        text = word
    elif mode == OFF_SCHEMA:
        text = f"{word} is not JSON"
    else:
        text = json_values.encode(_Example(schema, word).of(schema, 0))
    return Reply(text, len(prompt.split()), len(text.split()), SLOW_MS if mode == SLOW else 0)


class _Example:
    """Builds a value of a schema. For keywords that it cannot meet, such as `pattern`, give `examples`."""

    def __init__(self, root: object, word: str) -> None:
        self._root, self._word, self._left = root, word, _SIZE_MAX

    def of(self, schema: object, depth: int) -> Any:
        """Returns an example value that satisfies a JSON schema, within limits of depth and size."""
        self._left -= 1
        if not isinstance(schema, Mapping) or depth > _DEPTH_MAX or self._left < 0:
            return None
        for keyword in ("const", "default"):
            if keyword in schema:
                return schema[keyword]
        for keyword in ("examples", "enum"):
            if schema.get(keyword):
                return schema[keyword][0]
        if (merged := self._merged(schema)) is not None:
            return self.of(merged, depth + 1)
        match _type_of(schema):
            case "object":
                fields = schema.get("properties", {})
                names = [*schema.get("required", ()), *(fields if depth < 4 else ())]  # recursion must end
                return {name: self.of(fields.get(name, {}), depth + 1) for name in dict.fromkeys(names)}
            case "array":
                first = schema.get("prefixItems", [])
                count = min(max(schema.get("minItems", int(depth < 4)), len(first)), schema.get("maxItems", math.inf))
                items = (first[n] if n < len(first) else schema.get("items", {}) for n in range(self._take(count)))
                return [self.of(item, depth + 1) for item in items]
            case "string":
                return self._word.ljust(self._take(schema.get("minLength", 0)), "x")[: schema.get("maxLength")]
            case "integer" | "number" as kind:
                return _number(schema, whole=kind == "integer")
            case "boolean":
                return True
        return None

    def _take(self, count: float) -> int:
        """Takes up to `count` from the example's remaining size, and returns how much it got."""
        taken = max(0, min(int(count), self._left))
        self._left -= taken
        return taken

    def _merged(self, schema: Mapping[str, Any]) -> dict[str, object] | None:
        """Returns the schema with one reference or combination resolved, or None if it has none."""
        keyword = next((name for name in ("$ref", "allOf", "anyOf", "oneOf") if name in schema), None)
        if keyword is None:
            return None
        value = schema[keyword]
        parts = [self._target(value)] if keyword == "$ref" else value if keyword == "allOf" else value[:1]
        merged = {key: rule for key, rule in schema.items() if key != keyword}
        for part in parts:
            for key, rule in part.items() if isinstance(part, Mapping) else ():
                both = key in merged and key in ("properties", "required")
                merged[key] = rule if not both else merged[key] + rule if key == "required" else merged[key] | rule
        return merged

    def _target(self, reference: str) -> object:
        """Returns the part of the root schema that a `$ref` pointer names, or None."""
        found = self._root
        for name in reference.split("/")[1:]:
            found = found.get(name.replace("~1", "/").replace("~0", "~")) if isinstance(found, Mapping) else None
        return found


def _type_of(schema: Mapping[str, object]) -> str:
    """Returns the schema's first type other than null, or else infers "object" or "string"."""
    kind = schema.get("type") or ("object" if "properties" in schema or "required" in schema else "string")
    return str(next((name for name in kind if name != "null"), "null") if isinstance(kind, list) else kind)


def _number(schema: Mapping[str, Any], *, whole: bool) -> float:
    """Returns a number that meets the schema's bounds and `multipleOf`."""
    low: float | None = schema.get("exclusiveMinimum", schema.get("minimum"))
    high: float | None = schema.get("exclusiveMaximum", schema.get("maximum"))
    if not whole and low is not None and high is not None and "multipleOf" not in schema:
        return float(low / 2 + high / 2)
    step: float = schema.get("multipleOf", 1)
    if low is not None:
        return step * (math.floor(low / step) + 1 if "exclusiveMinimum" in schema else math.ceil(low / step))
    if high is not None:
        return step * (math.ceil(high / step) - 1 if "exclusiveMaximum" in schema else math.floor(high / step))
    return step
