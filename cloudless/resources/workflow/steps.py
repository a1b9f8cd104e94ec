"""Compiles lists of steps to nodes."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from cloudless.resources.workflow import actions, builtin_steps, job_steps, pacing
from cloudless.resources.workflow.checker import DEPTH_MAX, GRAPH_BYTES_MAX, Checker, TooLarge
from cloudless.resources.workflow.model import StepLoop, StepOnLost, StepRetry, WorkflowSpec, WorkflowStep
from cloudless.resources.workflow.ordering import Ordering, suggestion
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import (
    ANY_CODE,
    EXIT,
    ROOT,
    Assignment,
    Catch,
    Check,
    Each,
    Edge,
    Hook,
    Join,
    Kind,
    Language,
    Loop,
    Node,
    OnError,
    Retry,
    Split,
    Trigger,
    Value,
)
from cloudless.workflow.engine.values import templates

RETRIES_MAX: Final = 10_000
_EXIT_TIMEOUT_MS_MIN: Final = 600_000

_TASKS: Final = ("job", "worker", "http", "form", "approval", "ai", "call")
_WITH_OUTPUT: Final = (*_TASKS, "wait", "set", "steps")
# The types of steps to which a field applies, by its attribute.
_APPLIES_TO: Final[Mapping[str, tuple[str, Sequence[str]]]] = {
    "input_json": ("input", ("job", "worker", "call", "form", "approval")),
    "output_json": ("output", ("steps",)),
    "output_schema_json": ("outputSchema", tuple(kind for kind in _WITH_OUTPUT if kind not in ("form", "approval"))),
    "checks": ("checks", _WITH_OUTPUT),
    "retry": ("retry", (*_TASKS, "wait", "steps")),
    "timeout_ms": ("timeout", (*_TASKS, "wait", "steps")),
    "interrupts": ("interrupts", (*_TASKS, "wait", "steps")),
    "start_timeout_ms": ("startTimeout", ("job", "worker", "http", "ai")),
    "files": ("files", ("job",)),
    "batch": ("batch", ("job",)),
    "on_lost": ("onLost", ("job", "worker", "http", "ai")),
    "sensor": ("sensor", ("job", "worker", "http")),
    "pool": ("pool", ("job", "worker", "http", "ai", "call")),
    "max_active": ("maxActive", ("job", "worker", "http", "ai", "call")),
    "for_each": ("forEach", (*_WITH_OUTPUT, "publish")),
    "loop": ("loop", (*_WITH_OUTPUT, "publish")),
    "next": ("next", (*_WITH_OUTPUT, "publish")),
}
# The fields of a step that are evaluated when its own result exists, or for the whole step instead of an item.
_AFTER: Final = re.compile(r"\.(checks|sensor|switch|output|catch\[\d+\]\.output)\b")
_OUTSIDE_ITEMS: Final = re.compile(r"\.(when|forEach|catch|interrupts)\b")


@dataclass(frozen=True, slots=True)
class Place:
    """Locates a step in the list that it is in."""

    ordering: Ordering
    step: WorkflowStep
    scope: str = ROOT  # the id of the list's owner


class StepCompiler:
    """Compiles steps to graph nodes. `nodes` collects those below the root."""

    def __init__(self, c: Checker, spec: WorkflowSpec, namespace: str, hooks: tuple[Hook, ...]) -> None:
        self.nodes: list[Node] = []
        self._c, self._spec, self._namespace, self._hooks = c, spec, namespace, hooks
        self._bytes = 0
        self._after_all: tuple[Place, ...] = ()  # from where every top-level step can be read

    def scope(
        self, path: str, node_id: str, owner: WorkflowSpec | WorkflowStep, outer: Sequence[Place]
    ) -> dict[str, Any]:
        """Compiles the steps of the workflow or of a step. Returns the fields of the scope's own node."""
        c = self._c
        if len(outer) >= DEPTH_MAX:
            raise TooLarge(f"{path}.steps", f"steps are nested more than {DEPTH_MAX} levels deep")
        key = "onExit" if node_id == EXIT else "steps"
        ordering = Ordering(c, path, owner.steps, key)
        if node_id == ROOT:
            self._after_all = (Place(ordering, WorkflowStep(EXIT)),)
        incoming = Counter(name for step in owner.steps for name in _edge_targets(step))
        for index, step in enumerate(owner.steps):
            # Parallel branches meet at a join, and alternative ones pass it alone.
            join = Join.ACTIVE if incoming[step.name] > 1 else Join.ANY
            self._compile_step(f"{path}.{key}[{index}]", node_id, [*outer, Place(ordering, step, node_id)], join)
        if owner.output_json:
            result = c.json(f"{path}.output", owner.output_json)
            self.check_references(path, outer, ordering)
        else:
            outputs = {name: f'${{{{ steps["{name}"].output }}}}' for name in ordering.last_steps()}
            result = c.assembled(outputs if len(outputs) > 1 else next(iter(outputs.values()), None))
        starts = () if ordering.dag else (_id(node_id, owner.steps[0].name),)
        return {"kind": Kind.SCOPE, "dag": ordering.dag, "starts": starts, "keeps_steps": True, "result": result}

    def exit_steps(self, taken: Collection[str]) -> None:
        """Compiles `onExit`, after the other steps, whose ids are `taken`."""
        spec, position = self._spec, len(self.nodes)
        if not spec.on_exit:
            return
        for index, step in enumerate(spec.on_exit):
            if step.name in taken:
                what = f"another step is named {step.name!r}"
                self._c.report(f"spec.onExit[{index}].name", what, "rename one of the two")
        fields = self.scope("spec", EXIT, WorkflowStep(steps=spec.on_exit), self._after_all)
        fields["result"] = None
        timeout_ms = spec.timeout_ms and max(spec.timeout_ms, _EXIT_TIMEOUT_MS_MIN)
        self.add(Node(EXIT, name="onExit", element="steps", timeout_ms=timeout_ms, **fields), position)

    def failure_hooks(self) -> tuple[Hook, ...]:
        """Adds a node for each `onFailure` notification, and returns the hooks that start them."""
        hooks = []
        for index, notification in enumerate(self._spec.on_failure):
            hook_id = f"onFailure:{index}"
            self.add(
                builtin_steps.notification_node(self._c, f"spec.onFailure[{index}]", notification, self._spec, hook_id)
            )
            hooks.append(Hook(("failed",), hook_id))
        self.check_references("spec", self._after_all, None)
        return tuple(hooks)

    def _compile_step(self, path: str, scope: str, places: Sequence[Place], join: Join) -> None:
        """Compiles the step at the end of `places`, and adds its node, inner nodes and interrupts."""
        c, step = self._c, places[-1].step
        node_id, element = _id(scope, step.name), actions.type_of(c, path, step)
        position = len(self.nodes)
        for attribute, (key, types) in _APPLIES_TO.items():
            if element and getattr(step, attribute) and element not in types:
                c.report(f"{path}.{key}", f"a step of type {element} has no {key}", "remove it")
        if step.trigger and not step.needs:
            c.report(f"{path}.trigger", "a trigger rule requires needs", "add needs, or remove it")
        if element == "steps":
            fields = self.scope(path, node_id, step, places)
        else:
            fields = actions.fields_of(c, path, step, self._spec, self._namespace)
        if step.output_schema_json:
            fields["schema"] = c.schema(f"{path}.outputSchema", step.output_schema_json)
        default = self._spec.on_error if element not in ("steps", "fail") else None
        node = Node(
            node_id,
            scope=scope,
            name=step.name,
            element=element,
            join=join,
            needs=tuple(_id(scope, name) for name in dict.fromkeys(step.needs)),
            trigger=Trigger(step.trigger or Trigger.ALL_SUCCEEDED),
            when=c.condition(f"{path}.when", step.when),
            each=_each(c, path, step),
            loop=_loop(c, f"{path}.loop", step.loop) if step.loop else None,
            inputs=assignments(c, f"{path}.vars", step.vars_json),
            sensor=pacing.sensor_of(c, path, step),
            pool=pacing.pool_of(c, path, step, self._spec),
            checks=_checks(c, path, step),
            reads=_datasets(c, f"{path}.reads", step.reads),
            writes=_datasets(c, f"{path}.writes", step.writes),
            edges=_edges(c, path, scope, step),
            split=Split.FIRST if step.switch else Split.ALL,
            needs_edge=bool(step.switch),
            retry=_retry(c, f"{path}.retry", step.retry or StepRetry()),
            timeout_ms=c.duration(f"{path}.timeout", step.timeout_ms),
            start_timeout_ms=c.duration(f"{path}.startTimeout", step.start_timeout_ms),
            skip_on=tuple(c.literal(f"{path}.skipOn[{at}]", code, "the code") for at, code in enumerate(step.skip_on)),
            files=self._files(path, places),
            catches=_catches(c, path, scope, step),
            on_error=OnError((step.on_error or default or OnError.FAIL).lower()),
            incident_on_loss=step.on_lost is StepOnLost.INCIDENT,
            hooks=self._notifications(path, node_id, element, step)
            + (self._hooks if element in _TASKS or step.reads or step.writes else ()),
            **fields,
        )
        self._add_interrupt_nodes(path, node, step)
        if self.check_references(path, places, None):
            node = replace(node, uses_previous=True)
        self.add(node, position)

    def add(self, node: Node, position: int | None = None) -> None:
        """Inserts a node at `position` or the end, and raises TooLarge if the graph exceeds its limits."""
        self.nodes.insert(len(self.nodes) if position is None else position, node)
        self._bytes += len(msgspec.json.encode(node))
        if len(self.nodes) > limits.NODES_MAX:
            raise TooLarge("spec.steps", f"the workflow has more than {limits.NODES_MAX} steps, interrupts and hooks")
        if self._bytes > GRAPH_BYTES_MAX:
            raise TooLarge("spec.steps", f"the compiled workflow is larger than {GRAPH_BYTES_MAX // 2**20} MiB")

    def _files(self, path: str, places: Sequence[Place]) -> tuple[str, ...]:
        """Checks the innermost step's `files`, and returns the node ids of the steps that it names."""
        c, names, found = self._c, places[-1].step.files, []
        if names and not self._spec.bucket:
            remedy = "set spec.bucket; `cloudlessctl bucket create NAME` makes one"
            c.report(f"{path}.files", "files pass through a bucket, and the workflow names none", remedy)
        for index, name in enumerate(names):
            here = f"{path}.files[{index}]"
            self._check_step(here, name, places, own=False)
            if place := next((outer for outer in reversed(places) if name in outer.ordering.positions), None):
                found.append(_id(place.scope, name))
                if not any(step.job for _, _, step in job_steps.walk([place.ordering.step(name)])):
                    c.report(here, f"step {name!r} runs no job, so it has no files", "pass its output as input")
        return tuple(dict.fromkeys(found))

    def _notifications(self, path: str, node_id: str, element: str, step: WorkflowStep) -> tuple[Hook, ...]:
        """Adds a node for each notification of a form or an approval, and returns the hooks that start them."""
        hooks, task = [], step.form or step.approval
        for index, notification in enumerate(task.notify if task else ()):
            here, hook_id = f"{path}.{element}.notify[{index}]", f"{node_id}:notify{index}"
            self.add(builtin_steps.notification_node(self._c, here, notification, self._spec, hook_id))
            hooks.append(Hook(("offered",), hook_id))
        return tuple(hooks)

    def _add_interrupt_nodes(self, path: str, host: Node, step: WorkflowStep) -> None:
        """Adds a wait node for each of the step's interrupts, attached to the host node."""
        c = self._c
        for index, interrupt in enumerate(step.interrupts):
            here = f"{path}.interrupts[{index}]"
            if interrupt.every and not interrupt.keep_running:
                c.report(f"{here}.every", "an interrupt that ends the step cannot repeat", "use after, or keepRunning")
            if interrupt.keep_running and not interrupt.next:
                c.report(f"{here}.keepRunning", "the interrupt would do nothing", "name a step in next")
            if interrupt.next and interrupt.code:
                c.report(f"{here}.code", "next and code are mutually exclusive", "keep one of them")
            node = Node(
                f"{host.id}:interrupt{index}",
                Kind.WAIT,
                host.scope,
                element="interrupt",
                hidden=not interrupt.next,
                wait=actions.wait_of(c, here, interrupt),
                error="" if interrupt.next else c.literal(f"{here}.code", interrupt.code or "Interrupted", "the code"),
                host=host.id,
                interrupting=not interrupt.keep_running,
                edges=(Edge(_id(host.scope, interrupt.next)),) if interrupt.next else (),
                on_error=OnError.INCIDENT if host.on_error is OnError.INCIDENT else OnError.FAIL,
            )
            self.add(node)

    def check_references(self, path: str, places: Sequence[Place], inner: Ordering | None) -> bool:
        """Checks the expressions since the last call, which belong to the innermost of `places` and can also read the
        steps of `inner`. Returns whether one reads `previous`."""
        c, previous = self._c, False
        references, c.references = c.references, []
        for here, found in references:
            field = here.removeprefix(path)
            for name in sorted(found.steps):
                if inner is None or name not in inner.positions:
                    self._check_step(here, name, places, own=_AFTER.match(field) is not None)
            around = [place.step for place in places[: -1 if _OUTSIDE_ITEMS.match(field) else None]]
            available = {
                "item": any(step.for_each for step in around),
                "index": any(step.for_each or step.loop for step in around),
                "output": field.startswith((".checks", ".loop", ".sensor")),
                "error": field.startswith(".catch"),
            }
            for fact in sorted(found.facts):
                if available.get(fact, True):
                    continue
                if fact in ("item", "index") and places and places[-1].step.for_each:
                    key = re.split(r"\W", field)[1]
                    c.report(here, f"{key} applies to the whole step, so it cannot read {fact}", _FOR_ONE_ITEM)
                else:
                    c.report(here, f"{fact} has no value here", _WHERE[fact])
            previous = previous or "previous" in found.facts
        return previous

    def _check_step(self, path: str, name: str, places: Sequence[Place], *, own: bool) -> None:
        """Reports a reference to a step that is not visible, is the reader itself, or may not have ended yet."""
        c = self._c
        place = next((outer for outer in reversed(places) if name in outer.ordering.positions), None)
        if place is None:
            known = [visible for place in places for visible in place.ordering.positions]
            c.report(path, f"no step {name[:70]!r} is visible here", suggestion(c, name, known))
        elif name == place.step.name and place.ordering.dag:
            c.report(
                path, f"step {name!r} reads its own result", "write output instead" if own else "read another step"
            )
        elif not place.ordering.may_read(place.step.name, name):
            what = f"step {name!r} may not have ended when this is evaluated"
            c.report(path, what, f"add {name} to the needs of {place.step.name}")


_FOR_ONE_ITEM: Final = (
    'filter the items, as in "${{ input.sizes.filter(x, x > 1) }}", or put forEach on an outer step with nested steps'
)
_WHERE: Final = {
    "item": "it exists within a step that has forEach",
    "index": "it exists within a step that has forEach or loop",
    "output": "it exists in checks, loop and sensor; elsewhere write steps.NAME.output",
    "error": "it exists in catch; elsewhere write steps.NAME.error",
}


def _id(scope: str, name: str) -> str:
    """Returns a step's node id: its name, after that of its scope if it is nested."""
    return name if scope in (ROOT, EXIT) else f"{scope}.{name}"


def assignments(c: Checker, path: str, text: str) -> tuple[Assignment, ...]:
    """Compiles a `vars` field to the assignment of its variables, or to none if it is empty."""
    return (Assignment(actions.variables(c, path, text)),) if text else ()


def _edge_targets(step: WorkflowStep) -> list[str]:
    """Returns the step names in `next`, `switch` and `interrupts`, in that order."""
    return [
        *dict.fromkeys(step.next),
        *(case.next for case in step.switch),
        *(interrupt.next for interrupt in step.interrupts),
    ]


def _edges(c: Checker, path: str, scope: str, step: WorkflowStep) -> tuple[Edge, ...]:
    """Compiles the step's `next` and `switch` to edges, and reports a default branch that is not last."""
    edges = [Edge(_id(scope, name)) for name in dict.fromkeys(step.next)]
    for index, case in enumerate(step.switch):
        when = c.condition(f"{path}.switch[{index}].when", case.when)
        if when is None and index < len(step.switch) - 1:
            c.report(f"{path}.switch[{index}]", "only the last branch can be the default", "add when, or move it")
        edges.append(Edge(_id(scope, case.next), when, default=when is None))
    return tuple(edges)


def _each(c: Checker, path: str, step: WorkflowStep) -> Each | None:
    """Compiles a step's `forEach`, or returns None if it has none."""
    if step.for_each is None:
        return None
    if step.loop is not None:
        c.report(f"{path}.loop", "forEach and loop are mutually exclusive", "nest one step in the other")
    here = f"{path}.forEach"
    items = c.decoded(f"{here}.items", step.for_each.items_json)
    if type(items) in (int, list):
        c.within(f"{here}.items", len(items) if isinstance(items, list) else items, 0, limits.ITEMS_MAX)
    elif not isinstance(items, str) or not templates.has_expression(items):
        c.report(f"{here}.items", "expected a list, a count or a template", 'write one, such as "${{ input.files }}"')
    parallelism = c.within(f"{here}.parallelism", step.for_each.parallelism, 0, limits.TOKENS_MAX)
    return Each(c.template(f"{here}.items", items), parallelism, keep_going=not step.for_each.fail_fast)


def _loop(c: Checker, path: str, loop: StepLoop) -> Loop:
    rounds_max = c.within(f"{path}.maxRounds", loop.max_rounds, 0, limits.STEPS_MAX)
    if loop.condition or loop.until or not rounds_max:
        c.one_of(path, **{"while": loop.condition.strip(), "until": loop.until.strip()})
    if (until := c.condition(f"{path}.until", loop.until)) is not None:
        return Loop(Value(Language.CEL, f"!({until.text}\n)"), False, rounds_max)  # the text may end in a comment
    return Loop(c.condition(f"{path}.while", loop.condition), True, rounds_max)


def _retry(c: Checker, path: str, retry: StepRetry) -> Retry:
    valid = re.fullmatch(r"[1-9](\.[0-9]{1,2})?|10(\.0)?", retry.factor or "2")
    if not valid:
        c.report(f"{path}.factor", f"{retry.factor[:20]!r} is not a factor", "use 1 to 10, with up to two decimals")
    if retry != StepRetry() and not retry.max_retries:
        c.report(f"{path}.maxRetries", "the step would not be retried", "set maxRetries, or remove retry")
    return Retry(
        c.within(f"{path}.maxRetries", retry.max_retries, 0, RETRIES_MAX),
        c.duration(f"{path}.delay", retry.delay_ms),
        round(float(valid[0]) * 100) if valid else 100,
        c.duration(f"{path}.maxDelay", retry.max_delay_ms) or Retry().max_delay_ms,
    )


def _catches(c: Checker, path: str, scope: str, step: WorkflowStep) -> tuple[Catch, ...]:
    found = []
    for index, catch in enumerate(step.catch):
        here = f"{path}.catch[{index}]"
        if catch.next and catch.output_json:
            c.report(f"{here}.output", "next and output are mutually exclusive", "keep one of them")
        codes = tuple(c.literal(f"{here}.codes[{at}]", code, "the code") for at, code in enumerate(catch.codes))
        output = None if catch.next else c.json(f"{here}.output", catch.output_json)
        found.append(Catch(codes or (ANY_CODE,), catch.next and _id(scope, catch.next), output))
    return tuple(found)


def _checks(c: Checker, path: str, step: WorkflowStep) -> tuple[Check, ...]:
    found: dict[str, Check] = {}
    for index, check in enumerate(step.checks):
        here, before = f"{path}.checks[{index}]", len(c.references)
        if check.name in found:
            c.report(f"{here}.name", f"another check is named {check.name[:70]!r}", "rename one of the two")
        if (test := c.condition(f"{here}.cel", check.cel)) is None:
            c.report(f"{here}.cel", "the check has no condition", 'write one, such as "output.rows > 0"')
            continue
        previous = any("previous" in references.facts for _, references in c.references[before:])
        found[check.name] = Check(c.literal(f"{here}.name", check.name, "the name"), test, check.warn, previous)
    return tuple(found.values())


def _datasets(c: Checker, path: str, names: Sequence[str]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(c.literal(f"{path}[{index}]", name, "the dataset") for index, name in enumerate(names)))
