"""Compiles BPMN tasks and call activities to the fields of their graph nodes."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

from cloudless.resources.workflow.bpmn import mappings, rest_connector
from cloudless.resources.workflow.bpmn.document import Element
from cloudless.resources.workflow.bpmn.source import Source, constant
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import (
    Assignment,
    Executor,
    Kind,
    Language,
    Publish,
    Retry,
    Value,
    Wait,
    Work,
)
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.expressions.context import ExpressionError

FORM_ID: Final = "io.camunda.zeebe:formId"  # headers of user tasks
FORM_KEY: Final = "io.camunda.zeebe:formKey"
_ATTEMPTS: Final = "3"  # Camunda's `retries` counts the first attempt too
_MESSAGE_TTL: Final = "PT1H"
_JAVA: Final = ("camunda:class", "camunda:delegateExpression", "camunda:expression")
_PERFORMER: Final = re.compile(r"(user|group)\((.+)\)")


def worker(source: Source, owner: Element, holder: Element | None = None) -> dict[str, Any] | None:
    """Returns the node fields for a worker's task, or None if the element names no implementation. In Camunda 7, an
    event names it in its definition, `holder`."""
    holder, definition = holder or owner, owner.extension("zeebe:taskDefinition")
    if definition is not None:
        return _job(source, owner, definition.get("type"), definition.get("retries"))
    if holder.get("camunda:type") == "external":
        return _job(source, owner, holder.get("camunda:topic"))
    if name := next((key for key in (*_JAVA, "camunda:type") if holder.get(key)), ""):
        source.refuse(owner, f"{name} runs Java code in the engine", "make it an external task, and write a worker")
        return {"kind": Kind.SET}
    return None


def _job(source: Source, owner: Element, task_type: str, attempts: str = "", **more: str) -> dict[str, object]:
    """Returns the node fields for a task type: a worker's task or the built-in REST connector, with retries."""
    if attempts.startswith("=") and not attempts.strip('=" ').isdecimal():
        source.warn(
            owner, f"the expression for retries is not applied, so it has {_ATTEMPTS} attempts", "write a number"
        )
        attempts = ""
    count = source.fixed(owner, "retries", source.text(owner, "retries", attempts or _ATTEMPTS))
    valid = re.fullmatch(r"[1-9][0-9]{0,8}|0", str(count))
    if count is not None and not valid:
        source.refuse(owner, "retries is not a number", "write one such as 3")
    listed = owner.extension("zeebe:taskHeaders") or owner
    headers = {header.get("key"): header.attributes.get("value", "") for header in listed.all("zeebe:header")}
    retries = max(int(valid[0]) - 1, 0) if valid else 0
    if task_type == rest_connector.TASK_TYPE:
        retry = Retry(retries, rest_connector.backoff_ms(source, owner, headers), factor_percent=100)
        return {"kind": Kind.WORK, "work": rest_connector.work(source, owner, headers), "retry": retry}
    if task_type.startswith("io.camunda"):
        source.warn(owner, f"the connector {task_type[:100]} is not built in", "run a worker for this task type")
    work = Work(Executor.WORKER, source.name(owner, "the task type", task_type), headers=headers | more)
    return {"kind": Kind.WORK, "work": work, "retry": Retry(retries)}


def service(source: Source, owner: Element) -> dict[str, Any]:
    """Compiles a service task to a worker's task, whose type is the element's id if it names none."""
    if (found := worker(source, owner)) is not None:
        return found
    source.warn(owner, "it names no task type, so its id is the task type", "set a task definition")
    return _job(source, owner, owner.id)


def decision_id(called: Element) -> str:
    """Returns the id in a `zeebe:calledDecision`, or "" if there is none or a run computes it."""
    found = re.fullmatch(r'=\s*"([^"\\]+)"|([^=].*)', called.get("decisionId"))
    return (found[1] or found[2]) if found else ""


def business_rule(source: Source, owner: Element) -> dict[str, object]:
    """Compiles a business rule task: it evaluates its linked DMN decision, or else becomes a worker's task."""
    called = owner.extension("zeebe:calledDecision") or owner
    decision = called.get("decisionId") or owner.get("camunda:decisionRef")
    if not decision:
        return service(source, owner)
    result = called.get("resultVariable") or owner.get("camunda:resultVariable")
    if (linked := decision_id(called)) in source.decisions:
        if called.get("bindingType") == "versionTag":
            source.warn(owner, "the version tag of the decision is not checked", "apply the DMN file of that version")
        return {"kind": Kind.SET, "result": source.decision(owner, linked, mappings.variable(source, owner, result))}
    remedy = f"run a worker for the task type {decision[:100]} that returns {result[:100] or 'the result'}"
    if linked:
        remedy = f"apply its .dmn file with the process, or {remedy}"
        source.warn(owner, f"the decision {linked[:100]} is missing", remedy)
    else:
        source.warn(owner, "a decision of Camunda 7, or one with a computed id, is not evaluated", remedy)
    return _job(source, owner, decision, resultVariable=result)


def script(source: Source, owner: Element) -> dict[str, object]:
    """Compiles a script task: a worker's task if it names one, or else a FEEL or `${...}` expression."""
    if (found := worker(source, owner)) is not None:
        return found
    zeebe, body, language = owner.extension("zeebe:script"), owner.child("script"), owner.get("scriptFormat")
    name = zeebe.get("resultVariable") if zeebe else owner.get("camunda:resultVariable")
    text = zeebe.get("expression") if zeebe else body.text if body else ""
    remedy = "write a FEEL expression with a result variable, or make it a service task"
    if not text and not owner.get("camunda:resource"):
        source.refuse(owner, "the script task has no script", remedy)
    elif not text or (zeebe is None and "feel" not in language.lower() and language.lower() != "juel"):
        source.refuse(owner, f"the script is written in {language[:80] or 'an unnamed language'}", remedy)
    elif not name:
        source.refuse(owner, "the script has no result variable", remedy)
    else:
        value, name = (
            source.expression(owner, "the script", text, zeebe or body),
            mappings.variable(source, owner, name),
        )
        if value.language is Language.FEEL:  # as an object, so that output mappings apply as to a worker's result
            value = Value(Language.FEEL, f"{{{json_values.encode(name)}: ({value.text}\n)}}")
            return {"kind": Kind.SET, "result": value}
        outputs = (Assignment(Value(Language.CEL, "output"), (name,)), *mappings.mappings(source, owner, "output"))
        return {"kind": Kind.SET, "result": value, "outputs": outputs, "merge": False}
    return {"kind": Kind.SET}


def message_of(source: Source, owner: Element, holder: Element) -> tuple[Value, Value | None]:
    """Returns the name and the correlation key of the message that `holder` refers to."""
    message = source.root_element(holder.reference("messageRef"))
    if message is None or message.tag != "message":
        source.refuse(owner, "it refers to no message", "choose a message with a name")
        return constant(""), None
    subscription = message.extension("zeebe:subscription")
    key = subscription.get("correlationKey") if subscription else ""
    name = source.name(owner, "the message name", message.get("name") or message.id, message)
    return name, source.expression(owner, "the correlation key", key, subscription) if key else None


def receive(source: Source, owner: Element, holder: Element | None = None) -> dict[str, Any]:
    """Compiles a receive task or a catching message event to a wait for its message."""
    if owner.flag("instantiate"):
        source.refuse(owner, "a receive task that starts the process is not supported", "use a message start event")
    name, key = message_of(source, owner, holder or owner)
    if key is None:
        source.warn(owner, "its message has no correlation key, so only a message without one reaches it", "add one")
    return {"kind": Kind.WAIT, "wait": Wait(message=name, key=key)}


def send(source: Source, owner: Element, holder: Element | None = None) -> dict[str, Any]:
    """Compiles a send task or a throwing message event: a worker sends the message if there is a task type, and
    otherwise the engine publishes it, with the input mappings."""
    if (found := worker(source, owner, holder)) is not None:
        return found
    holder = holder or owner
    if not holder.get("messageRef"):
        return service(source, owner)
    name, key = message_of(source, owner, holder)
    settings = holder.extension("zeebe:publishMessage") or owner.extension("zeebe:publishMessage") or holder
    if settings.get("correlationKey"):
        key = source.text(owner, "the correlation key", settings.get("correlationKey"), settings)
    try:
        ttl_ms = timers.duration_ms(settings.get("timeToLive") or _MESSAGE_TTL)
    except ExpressionError as error:
        source.refuse(owner, f"timeToLive: {error}", at=settings)
        ttl_ms = 0
    payload = mappings.object_of(mappings.mappings(source, owner, "input"))
    return {"kind": Kind.SET, "publish": Publish(name, key, payload, ttl_ms)}


def user(source: Source, owner: Element) -> dict[str, object]:
    """Compiles a user task, with its assignee, candidates and form."""
    zeebe = owner.extension("zeebe:assignmentDefinition") or owner
    assignee, users, groups = (
        zeebe.get(name) or owner.get(f"camunda:{name}") or owner.get(f"other:{name}")
        for name in ("assignee", "candidateUsers", "candidateGroups")
    )
    people = {"user": _people(source, owner, users), "group": _people(source, owner, groups)}
    for role in (child for child in owner.children if child.tag in ("humanPerformer", "potentialOwner", "performer")):
        text = next((item.text for item in role.walk() if item.tag == "formalExpression"), "")
        if not text:
            source.warn(owner, f"its {role.tag} names no user or group, and is not applied", "set an assignee", at=role)
        elif role.tag != "potentialOwner":
            assignee = assignee or text
        else:
            for entry in filter(None, map(str.strip, text.split(","))):
                kind, name = found.groups() if (found := _PERFORMER.fullmatch(entry)) else ("group", entry)
                people[kind].append(source.name(owner, "a candidate", name))
    if len(people["user"]) + len(people["group"]) > limits.CANDIDATES_MAX:
        source.refuse(owner, f"it has more than {limits.CANDIDATES_MAX} candidates", "name a group")
    for name in filter(owner.get, ("camunda:dueDate", "camunda:followUpDate", "camunda:priority")):
        source.warn(owner, f"{name} is not applied")
    form = owner.extension("zeebe:formDefinition") or owner
    headers = {
        FORM_ID: form.get("formId") or owner.get("camunda:formRef"),
        FORM_KEY: form.get("formKey") or form.get("externalReference") or owner.get("camunda:formKey"),
    }
    if headers[FORM_ID] and headers[FORM_ID] not in source.forms:
        source.warn(owner, f"the form {headers[FORM_ID][:100]} is missing", "apply its .form file with the process")
    listed = (owner.extension("zeebe:taskHeaders") or owner).all("zeebe:header")
    work = Work(
        Executor.HUMAN,
        constant("user"),
        headers={header.get("key"): header.attributes.get("value", "") for header in listed}
        | {name: value for name, value in headers.items() if value},
        assignee=_person(source, owner, "the assignee", assignee) if assignee else None,
        candidates=tuple(people["user"]),
        candidate_groups=tuple(people["group"]),
    )
    return {"kind": Kind.WORK, "work": work}


def _people(source: Source, owner: Element, text: str) -> list[Value]:
    """Compiles candidates from one expression or from names separated by commas."""
    names = [text] if text.startswith(("=", "${", "#{")) else filter(None, map(str.strip, text.split(",")))
    return [_person(source, owner, "a candidate", name) for name in names]


def _person(source: Source, owner: Element, what: str, text: str) -> Value:
    """Compiles a user or a group from a name or an expression. It accepts `${...}`, which Flowable writes too."""
    return (source.expression if text.startswith(("${", "#{")) else source.name)(owner, what, text)


def call(source: Source, owner: Element) -> dict[str, Any]:
    """Compiles a call activity. Its task type is a process id, which `names.workflow_name` maps when it starts."""
    zeebe = owner.extension("zeebe:calledElement") or owner
    called = zeebe.get("processId") or owner.get("calledElement")
    if not called.startswith(("=", "${", "#{")):
        called = called.rpartition(":")[2]
    if (target := source.root_element(called)) is not None and target.tag.startswith("global"):
        source.refuse(owner, "a call of a global task is not supported", "use a task, or call a process")
    if (zeebe.get("bindingType") or owner.get("camunda:calledElementBinding")) not in ("", "latest"):
        source.refuse(owner, "a binding other than latest is not supported", "bind to the latest version")
    inputs, outputs = mappings.mappings(source, owner, "input"), mappings.mappings(source, owner, "output")
    all_in = zeebe.flag("propagateAllParentVariables", default=True)
    all_out = zeebe.flag("propagateAllChildVariables", default=True)
    passed = inputs
    if source.camunda7:
        (all_in, passed), (all_out, returned) = _passed(source, owner, "in"), _passed(source, owner, "out")
        inputs, outputs = (*inputs, *passed), (*returned, *outputs)
        if all_out and outputs:
            source.refuse(owner, "output mappings cannot be combined with variables=all", "keep one of the two")
    work = Work(
        Executor.CALL, source.name(owner, "the called process", called), None if all_in else mappings.object_of(passed)
    )
    inputs = (*mappings.counter_from_zero(source, owner), *inputs)
    return {"kind": Kind.WORK, "work": work, "inputs": inputs, "outputs": outputs, "merge": all_out or bool(outputs)}


def _passed(source: Source, owner: Element, direction: str) -> tuple[bool, tuple[Assignment, ...]]:
    """Returns whether a Camunda 7 call passes all variables in this direction, and the assignments that it names."""
    everything, found = False, []
    for mapping in (extension for extension in owner.extensions() if extension.tag == f"camunda:{direction}"):
        if mapping.get("variables") == "all":
            everything = True
        elif mapping.get("businessKey"):
            source.warn(owner, "the business key is not passed", "pass it as a variable", at=mapping)
        else:
            text = mapping.get("sourceExpression") or f"${{{mapping.get('source')}}}"
            value = source.text(owner, "the mapping", text, mapping)
            found.append(mappings.assignment(source, owner, value, [mapping.get("target")]))
    return everything, tuple(found)


TASKS: Final[Mapping[str, Callable[[Source, Element], dict[str, Any]]]] = {
    "task": lambda _source, _owner: {"kind": Kind.SET},
    "manualTask": lambda _source, _owner: {"kind": Kind.SET},
    "serviceTask": service,
    "businessRuleTask": business_rule,
    "scriptTask": script,
    "sendTask": send,
    "receiveTask": receive,
    "userTask": user,
    "callActivity": call,
}
