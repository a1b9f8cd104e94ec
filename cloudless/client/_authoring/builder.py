"""Builds a workflow's manifest in Python."""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterable, Mapping, Sequence
from datetime import timedelta
from typing import Any, Final, TypeVar

import yaml

from cloudless.client._authoring.expression import Expression, cel_of
from cloudless.core.syntax import quantity
from cloudless.errors import InvalidArgument
from cloudless.host import expression_libraries
from cloudless.manifest import FileProblem, Source, parse
from cloudless.yamlfile.loader import plain_kind

_T = TypeVar("_T")
_Text = str | Expression
_STEP_INDEX: Final = re.compile(r"\.(steps|onExit)\[([0-9]+)\]")
_MISSING_NEED: Final = re.compile(r"add (\S+) to the needs of (\S+)")  # a remedy of the compiler


class _Steps:
    """Collects steps: each method adds one, and returns it. `fields` are those of any step, such as `needs`, `retry` or
    `for_each`, in snake case. Within a value, keys are spelled as in the manifest."""

    def __init__(self, fields: dict[str, Any]) -> None:
        self._fields, self._place = fields, _caller()
        self._steps: list[StepBuilder] = []

    def _add(self, name: str, kind: str, body: Any, fields: Mapping[str, Any]) -> StepBuilder:
        """Appends a new step of this kind, and returns its builder."""
        self._steps.append(step := StepBuilder(name, {kind: body, **_camel(fields)}))
        return step

    def job(
        self,
        name: str,
        image: str | None = None,
        command: Sequence[_Text] | None = None,
        *,
        env: Mapping[str, _Text] | None = None,
        container: Mapping[str, Any] | None = None,
        spec: Mapping[str, Any] | None = None,
        **fields: Any,
    ) -> StepBuilder:
        """Adds a step that runs a container. `container` has its further fields, and `spec` those of the job."""
        variables = env and [{"name": key, "value": value} for key, value in env.items()]
        main = {**_without_none(image=image, command=command, env=variables), **(container or {})}
        first = {"containers": [{"name": "main", **main}]} if main else {}
        if first.keys() & (spec or {}):
            raise InvalidArgument(f"{_caller()}: give either an image or the containers in spec")
        return self._add(name, "job", {**first, **(spec or {})}, fields)

    def worker(
        self, name: str, type: _Text | None = None, *, headers: Mapping[str, str] | None = None, **fields: Any
    ) -> StepBuilder:
        """Adds a task for an external program. Its type is the step's name, unless it is given."""
        return self._add(name, "worker", _without_none(type=name if type is None else type, headers=headers), fields)

    def http(self, name: str, url: _Text, **fields: Any) -> StepBuilder:
        """Adds an HTTP request. It also takes `method`, `headers`, `secret_headers`, `body` and `accept_status`."""
        own = _taken(fields, "method", "headers", "secret_headers", "body", "accept_status")
        return self._add(name, "http", {"url": url, **own}, fields)

    def wait(self, name: str, **fields: Any) -> StepBuilder:
        """Adds a step that waits. It takes `after`, `until`, or `message` with a `key`."""
        return self._add(name, "wait", _taken(fields, "after", "until", "message", "key"), fields)

    def publish(self, name: str, message: _Text, **fields: Any) -> StepBuilder:
        """Adds a step that publishes a message. It also takes `key`, `payload` and `ttl`."""
        return self._add(name, "publish", {"message": message, **_taken(fields, "key", "payload", "ttl")}, fields)

    def form(self, name: str, schema: Mapping[str, Any], **fields: Any) -> StepBuilder:
        """Adds a form for a user. It also takes `title`, `assignee`, `candidates` and `notify`."""
        own = _taken(fields, "title", "assignee", "candidates", "notify")
        return self._add(name, "form", {"schema": schema, **own}, fields)

    def approval(self, name: str, approvers: Sequence[_Text] | None = None, **fields: Any) -> StepBuilder:
        """Adds a step that waits for approval. `fields` may include `title`, `notify` and `answer_by_link`."""
        own = _taken(fields, "title", "notify", "answer_by_link")
        return self._add(name, "approval", _without_none(approvers=approvers) | own, fields)

    def ai(self, name: str, provider: str, prompt: _Text | None = None, **fields: Any) -> StepBuilder:
        """Adds a prompt to a language model. It also takes `model`, `system`, `prompt_ref`, `schema`, `temperature` and
        `max_tokens`."""
        own = _taken(fields, "model", "system", "prompt_ref", "schema", "temperature", "max_tokens")
        return self._add(name, "ai", _without_none(provider=provider, prompt=prompt) | own, fields)

    def call(self, name: str, workflow: _Text | WorkflowBuilder, **fields: Any) -> StepBuilder:
        """Adds a step that runs another workflow and waits for its output."""
        return self._add(name, "call", {"workflow": workflow}, fields)

    def set(self, name: str, variables: Mapping[str, Expression], **fields: Any) -> StepBuilder:
        """Adds a step that sets variables."""
        return self._add(name, "set", variables, fields)

    def switch(
        self, name: str, *cases: tuple[_Text, str | StepBuilder], default: str | StepBuilder = "", **fields: Any
    ) -> StepBuilder:
        """Adds a step that chooses a branch. Each case is a condition and the next step."""
        branches = [{"when": _condition(when), "next": target} for when, target in cases]
        return self._add(name, "switch", [*branches, {"next": default}] if default else branches, fields)

    def fail(self, name: str, code: str, message: _Text | None = None, **fields: Any) -> StepBuilder:
        """Adds a step that raises a business error."""
        return self._add(name, "fail", _without_none(code=code, message=message), fields)

    def end(self, name: str, **fields: Any) -> StepBuilder:
        """Adds a step that ends its list of steps."""
        return self._add(name, "end", {}, fields)

    def group(self, name: str, **fields: Any) -> StepBuilder:
        """Adds a step that has nested steps; add those with the methods of the result."""
        return self._add(name, "steps", [], fields)

    def _document(self) -> dict[str, Any]:
        """Returns the fields and nested steps as plain manifest data, or raises InvalidArgument."""
        try:
            document: dict[str, Any] = _plain(self._fields)
        except TypeError as error:
            raise InvalidArgument(f"{self._place}: {error}", reason="InvalidManifest") from None
        return document | ({"steps": [step._document() for step in self._steps]} if self._steps else {})


class StepBuilder(_Steps):
    """Is a step of a `WorkflowBuilder`. `a >> b` adds `a` to the needs of `b`; either side may be a list. A step also
    needs each step whose result or files it reads."""

    def __init__(self, name: str, fields: dict[str, Any]) -> None:
        """Stores the step's fields with their shorthands expanded, and creates expressions for its result."""
        super().__init__({"name": name, "needs": [], **fields})
        self.name = name
        result = Expression("steps")[name]
        self.state: Expression = result.state
        self.output: Expression = result.output
        self.error: Expression = result.error
        fields = self._fields
        if "when" in fields:
            fields["when"] = _condition(fields["when"])
        for name in ("loop", "sensor"):
            if isinstance(fields.get(name), Mapping):
                fields[name] = {key: _condition(value) for key, value in fields[name].items()}
        if isinstance(checks := fields.get("checks"), Mapping):
            checks = [{"name": key, "cel": cel} for key, cel in checks.items()]
        if isinstance(checks, list | tuple) and all(isinstance(check, Mapping) for check in checks):
            fields["checks"] = [{key: _condition(value) for key, value in check.items()} for check in checks]
        if "forEach" in fields and not isinstance(fields["forEach"], Mapping):
            fields["forEach"] = {"items": fields["forEach"]}
        if type(fields.get("retry")) is int:
            fields["retry"] = {"maxRetries": fields["retry"]}
        for key in fields.keys() & {"needs", "next"}:
            fields[key] = _listed(fields[key])

    def then(self, *steps: str | StepBuilder) -> StepBuilder:
        """Adds steps to `next`, which may loop. Returns this step."""
        self._fields.setdefault("next", []).extend(steps)
        return self

    def __rshift__(self, later: _T) -> _T:
        """Makes the step or steps on the right need this one, and returns them."""
        for step in _listed(later):
            step._fields["needs"].append(self)
        return later

    def __rrshift__(self, earlier: Iterable[StepBuilder]) -> StepBuilder:
        """Makes this step need each step on the left, and returns this step."""
        self._fields["needs"] += earlier
        return self

    def _document(self) -> dict[str, Any]:
        return {key: value for key, value in super()._document().items() if key != "needs" or value}


class WorkflowBuilder(_Steps):
    """Builds the manifest of a workflow. `spec` has its fields other than the steps, in snake case.

    `on_exit` has the same methods, and adds exit steps. `item` and `index` are those of `for_each`.
    """

    def __init__(self, name: str, *, namespace: str = "", labels: Mapping[str, str] | None = None, **spec: Any) -> None:
        super().__init__(_camel(spec))
        self.name = name
        self._metadata = _without_none(name=name, namespace=namespace or None, labels=labels)
        self.input = Expression("input")
        self.vars = Expression("vars")
        self.run = Expression("run")
        self.item = Expression("item")
        self.index = Expression("index")
        self.on_exit = _Steps({})

    def returns(self, output: Any) -> None:
        """Sets the output of a run."""
        self._fields["output"] = output

    def to_yaml(self) -> str:
        """Returns the manifest as YAML. Raises InvalidArgument, which names the file and line of each faulty step."""
        while True:
            text = self._text()
            with expression_libraries.borrowed():  # the needs of a step follow from its expressions
                problems = parse([Source(self.name, text.encode())]).problems
            if not sum(map(self._add_need, problems)):
                break
        lines = []
        for problem in problems:
            steps, rest = self._steps_at(problem.path)
            owner: _Steps = steps[-1] if steps else self
            path = steps[-1].name + rest if steps else problem.path
            what = ": ".join(filter(None, (owner._place, path, problem.message)))
            lines.append(f"{what}; {problem.remedy}" if problem.remedy else what)
        if lines:
            raise InvalidArgument("\n".join(lines), reason="InvalidManifest")
        return text

    def _text(self) -> str:
        """Returns the manifest as YAML, without checking it."""
        head = {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "metadata": _plain(self._metadata)}
        spec = self._document()
        if self.on_exit._steps:
            spec["onExit"] = [*self.on_exit._document()["steps"], *spec.get("onExit", ())]
        return yaml.dump({**head, "spec": spec}, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=120)

    def _add_need(self, problem: FileProblem) -> bool:
        """Adds the need that a compiler's problem asks for, and returns whether it did. Only those are added, because a
        redundant need would change a trigger rule's meaning."""
        if found := _MISSING_NEED.fullmatch(problem.remedy):
            for step in reversed(self._steps_at(problem.path)[0]):
                if step.name == found[2] and found[1] not in _plain(step._fields["needs"]):
                    step._fields["needs"].append(found[1])
                    return True
        return False

    def _steps_at(self, path: str) -> tuple[list[StepBuilder], str]:
        """Returns the steps along a manifest's path, outermost first, and the rest of the path."""
        steps: list[StepBuilder] = []
        rest = path.removeprefix("spec")
        while found := _STEP_INDEX.match(rest):
            owner = steps[-1] if steps else self.on_exit if found[1] == "onExit" else self
            if int(found[2]) >= len(owner._steps):
                break
            steps.append(owner._steps[int(found[2])])
            rest = rest[found.end() :]
        return steps, rest


class _Dumper(yaml.SafeDumper):
    """Writes YAML, and also quotes the text that only YAML 1.2 reads as a number, such as 1e3."""

    def represent_text(self, text: str) -> yaml.ScalarNode:
        """Returns a YAML string node, quoted if the text is unprintable or would read as another type."""
        style = '"' if plain_kind(text) != "str" or not text.isprintable() else None
        return self.represent_scalar("tag:yaml.org,2002:str", text, style)


_Dumper.add_representer(str, _Dumper.represent_text)


def _caller() -> str:
    """Returns the file and line of the nearest caller outside this module."""
    frame = inspect.currentframe()
    while frame is not None and frame.f_globals.get("__name__") == __name__:
        frame = frame.f_back
    return "?" if frame is None else f"{frame.f_code.co_filename}:{frame.f_lineno}"


def _camel(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {re.sub("_([a-z])", lambda found: found[1].upper(), key): value for key, value in fields.items()}


def _without_none(**fields: Any) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if value is not None}


def _taken(fields: dict[str, Any], *names: str) -> dict[str, Any]:
    """Removes these keys from `fields`, and returns them with their values in camel case."""
    return _camel({name: fields.pop(name) for name in names if name in fields})


def _listed(value: Any) -> list[Any]:
    return list(value) if isinstance(value, list | tuple) else [value]


def _condition(value: Any) -> Any:
    """Returns an Expression as CEL text, and any other value as it is."""
    return cel_of(value) if isinstance(value, Expression) else value


def _plain(value: Any) -> Any:
    """Converts builders, expressions and durations within a value to plain JSON values. Raises TypeError."""
    if isinstance(value, StepBuilder | WorkflowBuilder):
        return value.name
    if isinstance(value, Expression | str):
        return str(value)
    if isinstance(value, timedelta):
        return quantity.format_duration(value // timedelta(milliseconds=1))
    if isinstance(value, Mapping):
        return {key: _plain(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return [_plain(item) for item in value]
    if value is None or type(value) in (bool, int, float):
        return value
    raise TypeError(f"a manifest cannot hold a {type(value).__name__}; use a JSON value or an Expression")
