"""BPMN files that are damaged or rewired: each gives problems, or a graph that the engine runs without an exception."""

from __future__ import annotations

import contextlib
import random
import re

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.errors import CloudlessError
from cloudless.manifest import Source, parse
from cloudless.resources.workflow.compiler import compile_workflow
from cloudless.testing.workflow import bpmn
from cloudless.testing.workflow.workflows import Runs
from cloudless.workflow.engine.model import graph
from cloudless.workflow.engine.model.run import Status

SETTINGS = settings(max_examples=300, deadline=None, suppress_health_check=list(HealthCheck))
TAGS = """task userTask receiveTask sendTask scriptTask businessRuleTask callActivity subProcess startEvent endEvent
    boundaryEvent intermediateCatchEvent intermediateThrowEvent exclusiveGateway parallelGateway inclusiveGateway
    eventBasedGateway sequenceFlow process""".split()  # noqa: SIM905
CONTENTS = (
    *(bpmn.element(f"{name}EventDefinition") for name in ("error", "terminate", "link", "timer", "message")),
    bpmn.timer("R/PT1S", "timeCycle"),
    bpmn.timer("=a"),
    '<messageEventDefinition messageRef="message"/>',
    '<standardLoopCharacteristics loopMaximum="2" testBefore="true"/>',
    '<multiInstanceLoopCharacteristics camunda:collection="=[a, b]"><loopDataOutputRef>c</loopDataOutputRef>'
    "</multiInstanceLoopCharacteristics>",
    '<extensionElements><zeebe:ioMapping><zeebe:input source="=a" target="a.b"/><zeebe:output target="c"/>'
    "</zeebe:ioMapping></extensionElements>",
    '<extensionElements><zeebe:calledElement processId="main" propagateAllParentVariables="0"/></extensionElements>',
)
VALUES = ("", "0", "-1", "true", "false", "=", '="x"', "= 7", "${a}", "${", "a:b", "x" * 300, "&#10;", "message", "²")


def check(data: bytes, rng: random.Random) -> None:
    parsed = parse([Source("p.bpmn", data)])
    assert parsed.problems or parsed.documents
    for document in () if parsed.problems else parsed.documents:
        compiled = compile_workflow(document.metadata, document.spec)
        assert compiled.definition is not None, compiled.violations
        assert graph.decode(graph.encode(compiled.definition)).definition == compiled.definition
        runs = Runs(settles=False)  # it may loop without end
        runs.publish("main", compiled.definition)
        with contextlib.suppress(CloudlessError):
            run = runs.start("main", {"a": 1, "b": 2, "c": 3})
            for _ in range(12):
                if run.run.header.paused:
                    break
                tasks = [each for each in run.run.tokens.values() if each.status is Status.QUEUED]
                if tasks and rng.random() < 0.8:
                    run.fail(tasks[0], "E", business=True) if rng.random() < 0.2 else run.complete(tasks[0])
                else:
                    runs.turn(runs.now_ms + 10_000)


def rewired(xml: str, rng: random.Random) -> str:
    """Still well-formed, as a rule."""
    ids = re.findall(r' id="([^"]*)"', xml)
    kind = rng.randrange(4)
    if kind == 0:
        found = rng.choice(list(re.finditer(r'="([^"]*)"', xml)))
        return xml[: found.start(1)] + rng.choice(rng.choice((ids, ids, VALUES))) + xml[found.end(1) :]
    if kind == 1:
        found = rng.choice(list(re.finditer(r' id="[^>]*>', xml)))
        return xml[: found.end()] + rng.choice(CONTENTS) + xml[found.end() :]
    if kind == 2:
        return xml.replace("</process>", bpmn.flow(rng.choice(ids), rng.choice(ids)) + "</process>")
    old, new = rng.choice(re.findall(r"<(\w+) id=", xml)), rng.choice(TAGS)
    return re.sub(rf"(</?){old}\b", rf"\1{new}", xml)


@SETTINGS
@given(st.integers(0, 2**32), st.integers(1, 3))
def test_rewired_processes(seed: int, changes: int) -> None:
    rng, xml = random.Random(seed), bpmn.generate(seed, depth=1, races=True).xml
    xml = xml.replace("</definitions>", '<message id="message" name="m"/></definitions>')
    for _ in range(changes):
        xml = rewired(xml, rng)
    check(xml.encode(), rng)


@SETTINGS
@given(
    st.integers(0, 9), st.floats(0, 1), st.integers(0, 20), st.binary(max_size=20) | st.text(max_size=9).map(str.encode)
)
def test_damaged_bytes(seed: int, where: float, removed: int, inserted: bytes) -> None:
    data = b'<?xml version="1.0" encoding="UTF-8"?>' + bpmn.generate(seed, depth=0).xml.encode()
    at = int(where**3 * len(data))  # more often in the declaration
    check(data[:at] + inserted + data[at + removed :], random.Random(seed))
