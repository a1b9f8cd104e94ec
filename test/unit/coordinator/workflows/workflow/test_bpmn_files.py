"""BPMN files as tools save them, and what is refused or reported about them."""

from __future__ import annotations

import re

import pytest

from cloudless.core.rules.validation import validate_name
from cloudless.manifest import Source, parse
from cloudless.resources.workflow.bpmn import files, migration
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.resources.workflow.bpmn.process import compile_process
from cloudless.testing.workflow.bpmn import compiled, definitions, element, flow, service, text, timer

START = element("startEvent", "start", name="Größe")
PLAIN = definitions(START, service("x"), flow("start", "x"))


def problems(data: str | bytes) -> list[str]:
    return [str(each) for each in parse([Source("p.bpmn", data)]).problems]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be", "iso-8859-1", "cp1252", "gb18030"])
def test_any_encoding_and_prefix(encoding: str) -> None:
    xml = re.sub(r"<(/?)(\w+[ >])", r"<\1m:\2", PLAIN).replace("xmlns=", "xmlns:m=")
    xml = xml.replace("zeebe:", "z:").replace(":zeebe=", ":z=").replace("\n", "\r\n")
    data = f'<?xml version="1.0" encoding="{encoding.removesuffix("-sig")}"?>{xml}'.encode(encoding)
    (document,) = parse([Source("stdin", data)], namespace="shop").documents
    assert document.key == ("shop", "main")
    assert compiled(document.spec.bpmn.xml) == compiled(PLAIN)


def test_each_executable_process_is_a_workflow_with_its_forms() -> None:
    linked = element("userTask", "u", element("zeebe:formDefinition", formId="f"))
    embedded = element("userTask", "v", element("zeebe:formDefinition", formKey="camunda-forms:bpmn:g"))
    second = element(
        "process", "Second_One", text("zeebe:userTaskForm", "{}", id="g"), linked, embedded, isExecutable=1
    )
    xml = definitions(START, roots=[second, element("process", "drawn", element("transaction", "t"))])
    parsed = parse([Source("p.bpmn", xml), Source("f.form", b'{"id": "f"}')])
    assert parsed.problems == ()
    main, other = parsed.documents
    assert (main.metadata.name, main.spec.bpmn.forms, other.metadata.name) == ("main", {}, "second-one")
    tasks = compiled(xml, "Second_One").nodes[1:]
    assert [files.form_of(other.spec, each.work.headers) for each in tasks] == ['{"id": "f"}', "{}"]
    assert "no user task" in parse([Source("p.bpmn", PLAIN), Source("f.form", '{"id": "f"}')]).problems[0].message
    assert "already defined" in parse([Source("a.bpmn", PLAIN), Source("b.bpmn", PLAIN)]).problems[0].message


def test_the_names_of_processes_never_change() -> None:
    ids = ("order", "Process_0abc.V2", "_x_", "Bestellprüfung", "注文", "a" * 64)
    names = [workflow_name(each) for each in ids]
    assert names == [
        "order",
        "process-0abc-v2",
        "x",
        "bestellpr-fung-c3228795",
        "process-266125dd",
        "a" * 54 + "-ffe054fe",
    ]
    assert all(workflow_name(name) == name and not validate_name(name, "") for name in names)


@pytest.mark.parametrize(
    ("xml", "words"),
    [
        (element("complexGateway", "x"), "this element is not supported"),
        (element("transaction", "x"), "this element is not supported"),
        (element("subProcess", "x", triggeredByEvent="true"), "an event subprocess"),
        (element("endEvent", "x", element("compensateEventDefinition", activityRef="y")), "not in its scope"),
        (element("endEvent", "x", element("signalEventDefinition")), "no signal"),
        (element("endEvent", "x", element("cancelEventDefinition")), "a cancel trigger"),
        (element("intermediateCatchEvent", "x"), "no trigger"),
        (element("intermediateCatchEvent", "x", timer("tomorrow")), "the timer is not valid"),
        (element("intermediateThrowEvent", "x", element("linkEventDefinition", name="l")), "no catch event"),
        (element("startEvent", "x"), "another start event"),
        (element("startEvent", "x", timer("=when", "timeDate")), "the start timer is not valid"),
        (element("boundaryEvent", "x", timer("PT1S"), attachedToRef="start"), "not attached to an activity"),
        (element("eventBasedGateway", "x"), "no event follows"),
        (element("receiveTask", "x"), "refers to no message"),
        (element("scriptTask", "x", text("script", "a = 1"), scriptFormat="groovy"), "written in groovy"),
        (element("serviceTask", "x", camunda__class="a.B"), "Java code"),
        (service("x", element("camunda:executionListener", event="start")), "listeners"),
        (element("serviceTask", "x", element("zeebe:taskDefinition", type="=1 +")), "cannot be read as FEEL"),
        (element("task", "x", element("multiInstanceLoopCharacteristics")), "no collection"),
        (
            element("callActivity", "x", element("zeebe:calledElement", processId="p", bindingType="deployment")),
            "binding",
        ),
        (element("sequenceFlow", "x", sourceRef="start", targetRef="nowhere"), "does not connect"),
    ],
    ids=lambda value: value[:24],
)
def test_a_refusal_names_the_element_and_its_line(xml: str, words: str) -> None:
    (problem,) = problems(definitions(START, "\n" + xml.replace("\n", "")))
    assert re.match(r"p\.bpmn:3: \w+ x: ", problem)
    assert words in problem


@pytest.mark.parametrize(
    ("data", "words"),
    [
        ('<!DOCTYPE d [<!ENTITY e "text">]>' + PLAIN, "DTDs and entities are not allowed"),
        (PLAIN.replace("Größe", "&e;"), "undefined entity"),
        (PLAIN[:-20], "not well-formed"),
        ("", "not"),
        ("<html/>", "not BPMN 2.0"),
        (PLAIN.replace("true", "false"), "no executable process"),
        (PLAIN.encode("cp1252"), "not valid utf-8"),
        (b'<?xml version="1.0" encoding="rot13"?><a/>', "not known"),
        (definitions("<a>" * 64 + "</a>" * 64), "more than 64 levels"),
        (definitions("".join(f'<subProcess id="s{n}">' for n in range(16)) + "</subProcess>" * 16), "16 levels"),
        (definitions(*(element("task", f"t{n}") for n in range(1001))), "more than 1000 elements"),
        (definitions(text("documentation", "x" * 2**20)), "larger than 1 MiB"),
    ],
    ids=lambda value: repr(value[:24]),
)
def test_a_file_is_refused(data: str | bytes, words: str) -> None:
    (problem,) = problems(data)
    assert words in problem


def test_the_migration_report() -> None:
    xml = definitions(
        element("serviceTask", "rest", element("zeebe:taskDefinition", type="io.camunda:sendgrid:1")),
        element("businessRuleTask", "rule", element("zeebe:calledDecision", decisionId="risk", resultVariable="r")),
        element("userTask", "u", element("zeebe:formDefinition", formId="f"), camunda__candidateGroups="sales"),
        element("callActivity", "c", calledElement="Sub_Process"),
    )
    result = compile_process(xml)
    assert [(each.element, each.message) for each in result.warnings] == [
        ("serviceTask rest", "the connector io.camunda:sendgrid:1 is not built in"),
        ("businessRuleTask rule", "the decision risk is missing"),
        ("userTask u", "the form f is missing"),
    ]
    assert list(migration.requirements(result.definition)) == [
        "run workers for the task types: io.camunda:sendgrid:1, risk",
        "apply the called workflows: sub-process",
        "put users into the groups: sales",
    ]


@pytest.mark.parametrize("name", ["dueDate", "followUpDate", "priority"])
def test_what_camunda_7_sets_on_a_user_task_is_reported(name: str) -> None:
    (warning,) = compile_process(definitions(element("userTask", "u", **{f"camunda__{name}": "1"}))).warnings
    assert warning.message == f"camunda:{name} is not applied"
