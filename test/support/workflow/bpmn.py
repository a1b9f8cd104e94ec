"""Writes BPMN for tests: by hand with `element`, `flows` and `definitions`, or at random with `generate`."""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from itertools import pairwise
from typing import Any, Final
from xml.sax.saxutils import escape, quoteattr

from cloudless.resources.workflow.bpmn.process import compile_process
from cloudless.workflow.engine.model.graph import Definition

PROCESS: Final = "main"


def element(tag: str, element_id: str = "", *contents: str, **attributes: Any) -> str:
    """In the name of an attribute, `__` stands for a colon. Contents that begin with `<zeebe:` or `<camunda:` are put
    into `extensionElements`, unless this is an extension itself."""
    named = {"id": element_id, **attributes} if element_id else attributes
    written = "".join(f" {name.replace('__', ':')}={quoteattr(str(value))}" for name, value in named.items())
    extensions = [each for each in contents if each.startswith(("<zeebe:", "<camunda:")) and ":" not in tag]
    held = f"<extensionElements>{''.join(extensions)}</extensionElements>" if extensions else ""
    return f"<{tag}{written}>{held}{''.join(each for each in contents if each not in extensions)}</{tag}>\n"


def text(tag: str, content: str, **attributes: Any) -> str:
    return element(tag, "", escape(content), **attributes)


def flow(source: str, target: str, condition: str = "") -> str:
    """Its id is SOURCE-TARGET."""
    when = text("conditionExpression", condition) if condition else ""
    return element("sequenceFlow", f"{source}-{target}", when, sourceRef=source, targetRef=target)


def flows(*path: str) -> str:
    return "".join(flow(source, target) for source, target in pairwise(path))


def service(element_id: str, *contents: str, tag: str = "serviceTask", retries: int = 1, **attributes: Any) -> str:
    """A worker's task whose type is its id."""
    definition = element("zeebe:taskDefinition", type=element_id, retries=retries)
    return element(tag, element_id, definition, *contents, **attributes)


def timer(time: str, kind: str = "timeDuration") -> str:
    return element("timerEventDefinition", "", text(kind, time))


def rest(element_id: str, inputs: dict[str, str], **headers: str) -> str:
    """A task of the REST connector."""
    return element(
        "serviceTask",
        element_id,
        element("zeebe:taskDefinition", type="io.camunda:http-json:1"),
        element("zeebe:ioMapping", "", *(element("zeebe:input", target=k, source=v) for k, v in inputs.items())),
        element("zeebe:taskHeaders", "", *(element("zeebe:header", key=k, value=v) for k, v in headers.items())),
    )


def undone(activity: str) -> str:
    """The compensation handler undo-ACTIVITY, with its boundary event."""
    event, handler = f"on-undo-{activity}", f"undo-{activity}"
    return (
        element("boundaryEvent", event, element("compensateEventDefinition"), attachedToRef=activity)
        + service(handler, isForCompensation="true")
        + element("association", sourceRef=event, targetRef=handler)
    )


def definitions(*contents: str, roots: Sequence[str] = (), process_id: str = PROCESS) -> str:
    """A file with one executable process. `roots` are messages, errors and further processes."""
    return element(
        "definitions",
        "file",
        element("process", process_id, *contents, isExecutable="true"),
        *roots,
        xmlns="http://www.omg.org/spec/BPMN/20100524/MODEL",
        xmlns__zeebe="http://camunda.org/schema/zeebe/1.0",
        xmlns__camunda="http://camunda.org/schema/1.0/bpmn",
        targetNamespace="urn:test",
    )


def compiled(xml: str, process_id: str = "") -> Definition:
    result = compile_process(xml, process_id)
    assert result.definition is not None, [str(each) for each in result.refusals]
    return result.definition


@dataclass(frozen=True, slots=True)
class Generated:
    """A process that ends when each worker and user task is completed, with any output. It starts with `input`."""

    xml: str
    input: dict[str, int]


def generate(seed: int, *, depth: int = 2, python: bool = False, races: bool = False) -> Generated:
    """A block-structured process. With `python`, the same process has SpiffWorkflow's expressions instead of FEEL.

    Without `races`, the elements that complete and the final variables do not depend on the order of events. With it,
    timers of some seconds may interrupt activities, and terminate events may cancel other branches. It then also has
    event subprocesses, escalations, signals and compensation."""
    rng = random.Random(seed)
    start = {name: rng.randrange(10) for name in ("a", "b", "c")}
    generator = _Generator(rng, python, races)
    body = generator.scope(list(start), depth)
    roots = [element("error", "error", errorCode="E", name="E"), element("signal", "signal", name="S")]
    return Generated(definitions(body, roots=roots), start)


def with_every_event() -> Generated:
    """Each run catches its own escalation and signal in event subprocesses, and compensates a task."""
    parts = [element("task", "book"), undone("book"), element("endEvent", "end", element("compensateEventDefinition"))]
    for name, trigger in (("escalate", _ESCALATION), ("broadcast", _SIGNAL)):
        start = element("startEvent", f"on-{name}", trigger, isInterrupting="false")
        parts.append(element("subProcess", f"in-{name}", start, triggeredByEvent="true"))
        parts.append(element("intermediateThrowEvent", name, trigger))
    parts.append(flows("book", "escalate", "broadcast", "end"))
    return Generated(definitions(*parts, roots=[element("signal", "signal", name="S")]), {})


_SIGNAL: Final = element("signalEventDefinition", signalRef="signal")
_ESCALATION: Final = element("escalationEventDefinition")
_Block = tuple[str, str]  # the ids of its first and its last element


class _Generator:
    """Each script sets a variable of its own, from variables that are certain to be set: `known`."""

    def __init__(self, rng: random.Random, python: bool, races: bool) -> None:
        self._rng, self._python, self._races = rng, python, races
        self._parts: list[str] = []
        self._count = 0

    def scope(self, known: list[str], depth: int, *, raises: bool = False) -> str:
        outer, self._parts = self._parts, []
        start, (first, last) = self._add("startEvent"), self._sequence(known, depth)
        self._parts.append(flow(start, first))
        if raises:
            error = self._add("endEvent", element("errorEventDefinition", errorRef="error"))
            end = self._add("endEvent")
            gateway = self._gateway("exclusiveGateway", end)
            self._parts += [flow(last, gateway), flow(gateway, error, self._condition(known)), flow(gateway, end)]
        else:
            self._parts.append(flow(last, self._add("endEvent", _SIGNAL if self._races else "")))
        if self._races and self._rng.random() < 0.2:
            wait, end = self._wait(known, 0)[0], self._add("endEvent", element("terminateEventDefinition"))
            self._parts.append(flows(start, wait, end))
        if self._races and self._rng.random() < 0.4:
            self._event_subprocess()
        contents, self._parts = "".join(self._parts), outer
        return contents

    def _event_subprocess(self) -> None:
        rng, error = self._rng, element("errorEventDefinition")
        trigger = rng.choice((timer(f"PT{rng.randint(1, 9)}S"), _SIGNAL, _ESCALATION, error))
        outer, self._parts = self._parts, []
        start = self._add("startEvent", trigger, isInterrupting=str(trigger == error or rng.random() < 0.4).lower())
        self._parts.append(flows(start, self._worker(), self._add("endEvent", element("compensateEventDefinition"))))
        contents, self._parts = self._parts, outer
        self._add("subProcess", *contents, triggeredByEvent="true")

    def _throw(self, _known: list[str], _depth: int) -> _Block:
        trigger = self._rng.choice((_SIGNAL, _ESCALATION, element("compensateEventDefinition")))
        task, event = self._worker(), self._add("intermediateThrowEvent", trigger)
        self._parts += [undone(task), flow(task, event)]
        return task, event

    def _id(self, tag: str) -> str:
        self._count += 1
        return f"{tag}{self._count}"

    def _add(self, tag: str, *contents: str, **attributes: Any) -> str:
        self._parts.append(element(tag, element_id := self._id(tag), *contents, **attributes))
        return element_id

    def _gateway(self, tag: str, default: str) -> str:
        element_id = self._id(tag)
        self._parts.append(element(tag, element_id, default=f"{element_id}-{default}"))
        return element_id

    def _expression(self, code: str) -> str:
        return code if self._python else "=" + code.replace("==", "=")

    def _condition(self, known: Sequence[str]) -> str:
        rng = self._rng
        tests = [f"{rng.choice(known)} {rng.choice(('<', '>=', '!=', '=='))} {rng.randrange(12)}" for _ in range(2)]
        return self._expression(rng.choice((tests[0], " and ".join(tests), " or ".join(tests))))

    def _assign(self, name: str, code: str) -> str:
        if self._python:
            return self._add("scriptTask", text("script", f"{name} = {code}"))
        return self._add("scriptTask", element("zeebe:script", expression=f"={code}", resultVariable=name))

    def _sequence(self, known: list[str], depth: int) -> _Block:
        simple: list[Callable[[list[str], int], _Block]] = [self._script, self._script, self._task, self._task]
        simple += [self._wait, self._link, self._repeated, *[self._throw] * (3 * self._races)]
        nested = [self._exclusive, self._parallel, self._inclusive, self._loop, self._subprocess, self._guarded]
        choices = [*simple, *nested, *nested] if depth else simple
        blocks = [self._rng.choice(choices)(known, depth - 1) for _ in range(self._rng.randint(1, 2))]
        self._parts += [flow(before[1], after[0]) for before, after in pairwise(blocks)]
        return blocks[0][0], blocks[-1][1]

    def _script(self, known: list[str], _depth: int) -> _Block:
        rng, name = self._rng, self._id("v")
        task = self._assign(name, f"{rng.choice(known)} {rng.choice('+-')} {rng.choice(known)} * {rng.randrange(3)}")
        known.append(name)
        return task, task

    def _worker(self, *contents: str) -> str:
        self._parts.append(service(task := self._id("serviceTask"), *contents, retries=3))
        return task

    def _task(self, _known: list[str], _depth: int) -> _Block:
        tag = self._rng.choice(
            ("serviceTask", "serviceTask", "userTask", "task", "manualTask", "intermediateThrowEvent")
        )
        task = self._worker() if tag == "serviceTask" else self._add(tag)
        return task, task

    def _wait(self, _known: list[str], _depth: int) -> _Block:
        time = f"PT{self._rng.randint(1, 9) * self._races}S"
        event = self._add("intermediateCatchEvent", timer(f'"{time}"' if self._python else time))
        return event, event

    def _link(self, _known: list[str], _depth: int) -> _Block:
        link = element("linkEventDefinition", name=self._id("link"))
        throw, catch = self._id("link"), self._id("link")
        if self._python:  # SpiffWorkflow has no links; the specification defines one as a sequence flow
            self._parts += [element("task", throw), element("task", catch), flow(throw, catch)]
        else:
            self._parts += [
                element("intermediateThrowEvent", throw, link),
                element("intermediateCatchEvent", catch, link),
            ]
        return throw, catch

    def _repeated(self, _known: list[str], _depth: int) -> _Block:
        count, kind = self._rng.randint(1, 3), self._rng.choice(("true", "false", "loop"))
        if kind == "loop":
            marker = element("standardLoopCharacteristics", loopMaximum=count)
        else:
            cardinality = text("loopCardinality", self._expression(str(count)))
            marker = element("multiInstanceLoopCharacteristics", "", cardinality, isSequential=kind)
        task = self._worker(marker)
        return task, task

    def _branches(self, tag: str, known: list[str], depth: int) -> _Block:
        branches = [self._sequence(list(known), depth) for _ in range(self._rng.randint(2, 3))]
        conditional = tag != "parallelGateway"
        split, join = self._gateway(tag, branches[-1][0]) if conditional else self._add(tag), self._add(tag)
        for branch in branches:
            condition = self._condition(known) if conditional and branch is not branches[-1] else ""
            self._parts += [flow(split, branch[0], condition), flow(branch[1], join)]
        return split, join

    def _exclusive(self, known: list[str], depth: int) -> _Block:
        return self._branches("exclusiveGateway", known, depth)

    def _parallel(self, known: list[str], depth: int) -> _Block:
        return self._branches("parallelGateway", known, depth)

    def _inclusive(self, known: list[str], depth: int) -> _Block:
        return self._branches("inclusiveGateway", known, depth)

    def _loop(self, known: list[str], depth: int) -> _Block:
        counter = self._id("i")
        begin, merge = self._assign(counter, "0"), self._add("exclusiveGateway")
        (first, last), count, after = (
            self._sequence(known, depth),
            self._assign(counter, f"{counter} + 1"),
            self._add("task"),
        )
        test = self._gateway("exclusiveGateway", after)
        again = self._expression(f"{counter} < {self._rng.randint(1, 3)}")
        self._parts += [flows(begin, merge, first), flows(last, count, test, after), flow(test, merge, again)]
        return begin, after

    def _subprocess(self, known: list[str], depth: int) -> _Block:
        raises = self._rng.random() < 0.5
        activity = self._add("subProcess", self.scope(list(known), depth, raises=raises))
        if not raises:
            return activity, activity
        return self._diverted(activity, element("errorEventDefinition", errorRef="error"), known, depth)

    def _guarded(self, known: list[str], depth: int) -> _Block:
        rng = self._rng
        activity = self._worker() if rng.random() < 0.5 else self._add("subProcess", self.scope(list(known), depth))
        seconds, beside = rng.randint(1, 9), rng.random() < 0.3
        time = f"PT{seconds}S" if self._races else "P1D"
        definition = timer(f'"{time}"' if self._python else time)
        if self._races:
            definition = rng.choice((definition, definition, _SIGNAL, _ESCALATION))
        if not beside:
            return self._diverted(activity, definition, known, depth)
        event = self._add("boundaryEvent", definition, attachedToRef=activity, cancelActivity="false")
        self._parts.append(flows(event, self._worker(), self._add("endEvent")))
        return activity, activity

    def _diverted(self, activity: str, definition: str, known: list[str], depth: int) -> _Block:
        event, merge = self._add("boundaryEvent", definition, attachedToRef=activity), self._add("exclusiveGateway")
        first, last = self._sequence(list(known), depth)
        self._parts += [flow(activity, merge), flow(event, first), flow(last, merge)]
        return activity, merge
