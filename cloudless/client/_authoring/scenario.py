"""Defines and reads one test of a workflow: its input, stubs and expectations."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final, Literal

import msgspec
from msgspec import UNSET

from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.ai import mock_ai
from cloudless.workflow.engine.model.graph import Timer
from cloudless.workflow.engine.payloads import evaluation
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.expressions.context import ExpressionError
from cloudless.yamlfile import loader

_PATH_STEP: Final = re.compile(r"\.([^.\[]+)|\[([0-9]+)\]")


class _Strict(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    pass


class Answer(_Strict, frozen=True):
    """Says what one attempt does. Without `error`, `lost`, `never` or `mock`, it completes with `output`, a
    template."""

    output: Any = None
    error: str = ""
    message: str = ""
    business: bool = False
    lost: bool = False
    never: bool = False
    mock: str = ""
    after: str = "0"

    def __post_init__(self) -> None:
        """Raises if the delay or output is invalid, or the fields give more than one outcome."""
        timers.duration_ms(self.after)
        evaluation.check(evaluation.value_of(self.output))
        if sum(map(bool, (self.output is not None, self.error, self.lost, self.never, self.mock))) > 1:
            raise ValueError("give only one of output, error, lost, never and mock")
        if (self.business or self.message) and not self.error:
            raise ValueError("business and message need an error")
        if self.mock not in ("", *mock_ai.MODES):
            raise ValueError(f"mock is one of {', '.join(mock_ai.MODES)}")


class Message(_Strict, frozen=True):
    """Is a message that, from `after` on, waits for a step that takes it."""

    name: str
    key: str | int = ""
    payload: Any = None
    after: str = "0"

    def __post_init__(self) -> None:
        timers.duration_ms(self.after)


class ExpectedStep(_Strict, frozen=True):
    state: Any = UNSET
    attempts: Any = UNSET
    input: Any = UNSET
    output: Any = UNSET
    error: Any = UNSET


class Expected(_Strict, frozen=True):
    phase: Literal["Succeeded", "Failed", "Cancelled", "Incident", "Waiting"] = "Succeeded"
    output: Any = UNSET
    error: Any = UNSET
    variables: Any = UNSET
    messages: Any = UNSET
    warnings: Any = UNSET
    steps: dict[str, ExpectedStep] = {}


class Scenario(_Strict, frozen=True):
    name: str = ""
    workflow: str = ""
    input: Any = None
    start: str = "2030-01-01T00:00:00Z"
    at: str = ""
    previous: dict[str, Any] = {}
    stubs: dict[str, Answer | list[Answer]] = {}
    messages: list[Message] = []
    expect: Expected = Expected()

    def __post_init__(self) -> None:
        """Raises ValueError if the start time is invalid or a stub has no answer."""
        try:
            timers.check(Timer.UNTIL, self.start)
        except ExpressionError as error:
            raise ValueError(f"start: {error}") from None
        if [] in self.stubs.values():
            raise ValueError("a stub has no answer")


def scenario_of(fields: Mapping[str, object]) -> Scenario:
    """Converts a test's fields to a Scenario. Raises InvalidArgument."""
    try:
        return msgspec.convert(fields, Scenario)
    except msgspec.ValidationError as error:
        raise InvalidArgument(f"the test is not valid: {error}", reason="InvalidTest") from None


def read(data: bytes, file: str) -> list[Scenario]:
    """Returns a scenario for each YAML document. Raises InvalidArgument, which names the line."""
    documents, problems = loader.load(data, file, standard_tags=True)
    if problems or not documents:
        raise InvalidArgument(str(problems[0]) if problems else f"{file} has no test", reason="InvalidTest")
    scenarios = []
    for document in documents:
        try:
            fields = _plain(document)
            json_values.encode(fields)
            scenarios.append(msgspec.convert(fields, Scenario))
        except ValueError as error:
            raise InvalidArgument(f"{file}:{_explained(document, str(error))}", reason="InvalidTest") from None
    return scenarios


def _plain(node: loader.Node) -> Any:
    if isinstance(node, loader.Mapping):
        return {key: _plain(item) for key, item in node.items.items()}
    if isinstance(node, loader.Sequence):
        return [_plain(item) for item in node.items]
    if node.kind in ("int", "float"):
        return int(node.text) if node.kind == "int" else float(node.text)
    return None if node.kind == "null" else node.text.lower() == "true" if node.kind == "bool" else node.text


def _explained(node: loader.Node, error: str) -> str:
    """Formats msgspec's error as `LINE: PATH: MESSAGE`. Its path omits a mapping's keys, so the wrong entry is
    sought."""
    message, _, path = error.partition(" - at `$")
    path, anonymous, _ = path.rstrip("`").partition("[...]")
    for key, index in _PATH_STEP.findall(path):
        items: Any = getattr(node, "items", None)
        node = items[key or int(index)]
    if anonymous and isinstance(node, loader.Mapping):
        for key, entry in node.items.items():
            try:
                msgspec.convert(_plain(entry), Answer | list[Answer] if path == ".stubs" else ExpectedStep)
            except ValueError:
                node, path = entry, f"{path}.{key}"
                break
    line = node.line
    if isinstance(node, loader.Mapping) and (unknown := re.search("unknown field `(.*)`", message)):
        line = node.keys.get(unknown[1], (line,))[0]
    return ": ".join(filter(None, (str(line), path.lstrip("."), message)))
