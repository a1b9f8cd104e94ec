"""Defines the result of a test, and finds its differences from the expectations or from another result."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from fnmatch import fnmatchcase
from typing import Any, Final

import msgspec

from cloudless.client._authoring.scenario import Expected
from cloudless.workflow.engine.values import json_values

_MISSING: Final = object()
_SHOWN_CHARS_MAX: Final = 200
_VOLATILE: Final = (
    (re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", re.IGNORECASE), "<uuid>"),
    (re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[-+]\d\d:\d\d)?"), "<time>"),
    (re.compile(r"\s+"), " "),
)


@dataclass(frozen=True, slots=True)
class WorkflowTestResult:
    """Describes a run in virtual time. `phase` is that of the run, or Incident or Waiting if it cannot go on.

    `steps` has the `state`, `attempts`, last `input`, `output` and `error` of each step, by id; the id of a step of a
    called workflow begins with `WORKFLOW/`. `messages` are those that were published, and `warnings` name the checks
    that warned. `problems` says why the test failed.
    """

    name: str
    workflow: str
    phase: str
    elapsed_ms: int
    output: Any
    error: dict[str, Any] | None
    variables: dict[str, Any]
    steps: dict[str, dict[str, Any]]
    messages: list[dict[str, Any]]
    warnings: list[str]
    problems: list[str]

    @property
    def passed(self) -> bool:
        """Returns whether the run met its expectations."""
        return not self.problems

    def to_dict(self) -> dict[str, Any]:
        """Returns the result as `workflow test -o json` prints it."""
        fields = {"elapsedMs" if key == "elapsed_ms" else key: value for key, value in asdict(self).items()}
        return {**fields, "passed": self.passed}

    def differences(self, other: WorkflowTestResult | Mapping[str, Any], *, ignore: Sequence[str] = ()) -> list[str]:
        """Lists how the outcome and the outputs differ from those of another result, or of its `to_dict`.

        The order of keys, the amount of white space, UUIDs and timestamps do not count. `ignore` has patterns of paths,
        such as `steps.*.output.id`.
        """
        theirs = other.to_dict() if isinstance(other, WorkflowTestResult) else other
        found = _differences("", _outputs(self.to_dict()), _outputs(theirs), partial=False)
        return [
            f"{path}: {_shown(ours)}, but {_shown(before)} in the other run"
            for path, ours, before in found
            if not any(fnmatchcase(path, pattern + tail) for pattern in ignore for tail in ("", ".*"))
        ]


def _outputs(result: Mapping[str, Any]) -> Any:
    """Returns a result's phase, error code, output, and each step's state and output, normalized."""
    steps = {name: {key: step[key] for key in ("state", "output")} for name, step in result["steps"].items()}
    error = result["error"] and result["error"]["code"]
    return _normalised({"phase": result["phase"], "error": error, "output": result["output"], "steps": steps})


def _normalised(value: object) -> Any:
    """Returns the value with UUIDs and timestamps replaced by placeholders, and white space collapsed."""
    if isinstance(value, dict):
        return {key: _normalised(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_normalised(item) for item in value]
    if isinstance(value, str):
        for pattern, replacement in _VOLATILE:
            value = pattern.sub(replacement, value).strip()
    return value


def unmet(expected: Expected, result: WorkflowTestResult) -> list[str]:
    """Lists the expectations that the result misses. An expected object names only the fields that matter, and an error
    may be given as its code."""
    wanted = msgspec.to_builtins(expected)
    for fields in (wanted, *wanted["steps"].values()):
        if isinstance(fields.get("error"), str):
            fields["error"] = {"code": fields["error"]}
    found = _differences("", result.to_dict(), wanted, partial=True)
    return [f"{path}: expected {_shown(want)}, got {_shown(got)}" for path, got, want in found]


def _differences(path: str, left: object, right: object, *, partial: bool) -> Iterator[tuple[str, Any, Any]]:
    """Yields the path and both values of each difference; `partial` compares only the keys of `right`."""
    if isinstance(left, list) and isinstance(right, list | tuple) and len(left) == len(right):
        left, right = ({str(at): item for at, item in enumerate(side)} for side in (left, right))
    if isinstance(left, dict) and isinstance(right, dict):
        for key in right if partial else {**left, **right}:
            inner = f"{path}.{key}" if path else key
            yield from _differences(inner, left.get(key, _MISSING), right.get(key, _MISSING), partial=partial)
    elif left != right or isinstance(left, bool) != isinstance(right, bool):
        yield path, left, right


def _shown(value: object) -> str:
    """Returns the value as truncated JSON, or "nothing" for a missing one."""
    text = "nothing" if value is _MISSING else json_values.encode(value)
    return text if len(text) <= _SHOWN_CHARS_MAX else text[:_SHOWN_CHARS_MAX] + "..."
