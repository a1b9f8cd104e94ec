"""Compiles start, end, intermediate and boundary events."""

from __future__ import annotations

from typing import Final

from cloudless.resources.workflow.bpmn import mappings, tasks
from cloudless.resources.workflow.bpmn.document import Element
from cloudless.resources.workflow.bpmn.source import Source, constant
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import ANY_CODE, Kind, Language, Publish, StartEvent, Timer, Value, Wait
from cloudless.workflow.engine.payloads import evaluation
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.expressions.context import Detached, ExpressionError

NONE: Final = "none"
SUPPORTED: Final = {
    "startEvent": (NONE, "timer", "message", "signal"),
    "endEvent": (NONE, "error", "terminate", "message", "signal", "escalation", "compensate"),
    "intermediateCatchEvent": ("timer", "message", "link", "signal"),
    "intermediateThrowEvent": (NONE, "message", "link", "signal", "escalation", "compensate"),
    "boundaryEvent": ("timer", "error", "message", "signal", "escalation", "compensate"),
}
THROWING: Final = ("endEvent", "intermediateThrowEvent")
_OF_EVENT_SUBPROCESS: Final = ("timer", "message", "signal", "error", "escalation")
_SUFFIX: Final = "EventDefinition"
_TIMERS: Final = {"timeDuration": Timer.AFTER, "timeDate": Timer.UNTIL, "timeCycle": Timer.CYCLE}


def trigger_of(source: Source, event: Element) -> tuple[str, Element]:
    """Returns the event's trigger, such as timer, and its definition, or the event itself if it has none."""
    if event not in source.triggers:
        source.triggers[event] = _find_trigger(source, event)
    return source.triggers[event]


def _find_trigger(source: Source, event: Element) -> tuple[str, Element]:
    """Returns the type of the event's trigger and its definition, or else the event itself."""
    referenced = (
        source.root_element(reference.text.rpartition(":")[2]) for reference in event.all("eventDefinitionRef")
    )
    found = [child for child in (*event.children, *referenced) if child is not None and child.tag.endswith(_SUFFIX)]
    if len(found) > 1:
        return "multiple", event
    return (found[0].tag.removesuffix(_SUFFIX), found[0]) if found else (NONE, event)


def fields_of(source: Source, event: Element, *, in_event_subprocess: bool = False) -> dict[str, object]:
    """Returns the fields of the graph node for an event, and refuses an unsupported trigger."""
    trigger, definition = trigger_of(source, event)
    opens_scope = in_event_subprocess and event.tag == "startEvent"
    supported = _OF_EVENT_SUBPROCESS if opens_scope else SUPPORTED[event.tag]
    if trigger not in supported:
        what = "it has no trigger" if trigger == NONE else f"a {trigger[:40]} trigger is not supported here"
        source.refuse(event, what, f"use one of: {', '.join(supported)}")
        return {"kind": Kind.SET}
    if event.tag == "startEvent" and event.extension("zeebe:formDefinition") is not None:
        source.warn(event, "only Camunda's API serves its start form", "elsewhere, pass the fields as the run's input")
    if event.tag in THROWING:
        return _throw_fields(source, event, trigger, definition)
    if not opens_scope:
        return {"kind": Kind.SET} if event.tag == "startEvent" else _catch_fields(source, event, trigger, definition)
    fields = {"opens_scope": True, "interrupting": event.flag("isInterrupting", default=True)}
    if trigger != "error":
        return _catch_fields(source, event, trigger, definition) | fields
    if not fields["interrupting"]:
        source.refuse(event, "an error always interrupts its scope", 'remove isInterrupting="false"')
    return {"kind": Kind.SET, "caught_error": error_code(source, event, definition), **fields}


def _catch_fields(source: Source, event: Element, trigger: str, definition: Element) -> dict[str, object]:
    """Returns the graph node's fields for an event that catches this trigger."""
    if trigger == "timer":
        return {"kind": Kind.WAIT, "wait": _timer(source, event, definition)}
    if trigger == "message":
        return tasks.receive(source, event, definition)
    if trigger == "signal":
        return {"kind": Kind.WAIT, "wait": Wait(message=_signal(source, event, definition), signal=True)}
    if trigger == "escalation":
        code = _escalation(source, event, definition) or constant(ANY_CODE)
        return {"kind": Kind.SET, "caught_escalation": str(source.fixed(event, "the code of a catch event", code))}
    return {"kind": Kind.SET}


def _throw_fields(source: Source, event: Element, trigger: str, definition: Element) -> dict[str, object]:
    """Returns the graph node's fields for a throw or end event with this trigger."""
    if trigger == "message":
        return tasks.send(source, event, definition)
    if trigger == "signal":
        payload = mappings.object_of(mappings.mappings(source, event, "input"))
        return {"kind": Kind.SET, "publish": Publish(_signal(source, event, definition), None, payload, signal=True)}
    if trigger == "escalation":
        return {"kind": Kind.SET, "escalation": _escalation(source, event, definition) or constant(event.id)}
    if trigger == "compensate":
        if not definition.flag("waitForCompletion", default=True):
            source.warn(event, "it always waits for the compensation handlers", "use a parallel gateway")
        return {"kind": Kind.SET, "compensates": definition.reference("activityRef")}
    if event.tag != "endEvent":
        return {"kind": Kind.SET}
    if trigger == "error":
        code = error_code(source, event, definition)
        return {"kind": Kind.END, "error": event.id if code == ANY_CODE else code, "error_message": _label(event)}
    return {"kind": Kind.END, "terminate": trigger == "terminate"}


def _signal(source: Source, event: Element, definition: Element) -> Value:
    """Compiles the name of the signal that an event refers to, and refuses a missing or unsupported one."""
    signal = source.root_element(definition.reference("signalRef"))
    if signal is None or signal.tag != "signal":
        source.refuse(event, "it refers to no signal", "choose a signal with a name")
        return constant("")
    if "processInstance" in (signal.get("camunda:scope"), signal.get("other:scope")):
        source.refuse(event, "a signal that stays within its run is not supported", "use a message or an escalation")
    if definition.extension("camunda:in") is not None:
        source.warn(event, "its camunda:in variables are not sent", "use input mappings")
    return source.name(event, "the signal name", signal.get("name") or signal.id, signal)


def _escalation(source: Source, event: Element, definition: Element) -> Value | None:
    """Returns the code of the escalation that an event refers to, or None if it has none."""
    if definition.get("camunda:escalationCodeVariable"):
        source.warn(event, "the variable for the escalation's code is not set", "use one catch event for each code")
    found = source.root_element(definition.reference("escalationRef"))
    if definition.get("escalationRef") and (found is None or found.tag != "escalation"):
        source.refuse(event, "it refers to an escalation that the file does not define", "choose an escalation")
    code = found.get("escalationCode") if found else ""
    return source.name(event, "the escalation code", code, found) if code else None


def _label(event: Element) -> Value:
    """Returns the error message of an error end event, as a constant."""
    return constant(f"the process reached the error end event {event.get('name')[:200] or event.id}")


def error_code(source: Source, event: Element, definition: Element) -> str:
    """Returns the code of an event's error, or `ANY_CODE` without one: such a boundary event catches every error."""
    if definition.get("camunda:errorCodeVariable") or definition.get("camunda:errorMessageVariable"):
        source.warn(event, "the variables for the error's code and message are not set", "send them with the error")
    error = source.root_element(definition.reference("errorRef"))
    if definition.get("errorRef") and (error is None or error.tag != "error"):
        source.refuse(event, "it refers to an error that the file does not define", "choose an error")
    if error is None or not error.get("errorCode"):
        return ANY_CODE
    code = source.fixed(event, "an error code", source.name(event, "the error code", error.get("errorCode"), error))
    return str(code)[: limits.NAME_CHARS_MAX] or ANY_CODE


def start_event(source: Source, event: Element) -> StartEvent | None:
    """Compiles the trigger of a process's start event, or returns None if it has none."""
    trigger, definition = trigger_of(source, event)
    if trigger in ("message", "signal"):
        signal = trigger == "signal"
        value = _signal(source, event, definition) if signal else tasks.message_of(source, event, definition)[0]
        name = source.fixed(event, f"the name of a start {trigger}", value)
        if len(str(name)) > limits.NAME_CHARS_MAX:
            source.refuse(event, f"the {trigger} name is not valid", "use 1 to 256 characters")
        return StartEvent(Wait(message=constant(str(name)), signal=signal), event.id)
    if trigger != "timer":
        return None
    wait = _timer(source, event, definition)
    if wait.timer is None or wait.time is None:
        return None
    if wait.timer is Timer.AFTER:
        source.refuse(event, "a start timer with a duration is not supported", "use a date or a cycle")
    if wait.time.language is not Language.JSON:
        _check_start_timer(source, event, wait.timer, wait.time)
    return StartEvent(wait, event.id)


def _check_start_timer(source: Source, event: Element, timer: Timer, expression: Value) -> None:
    """Refuses a start timer whose expression gives no valid time. The coordinator evaluates it when it sets the timer,
    so `now()` is first the time of the deployment."""
    try:
        timers.check(timer, evaluation.evaluate(expression, Detached(timers.CHECKED_FROM_MS, {})))
    except ExpressionError as error:
        source.refuse(event, f"the start timer is not valid: {error}", "no run exists yet, so it can read no variable")


def _timer(source: Source, event: Element, definition: Element) -> Wait:
    """Compiles a timer definition to a wait, and records a refusal unless it has exactly one valid time."""
    times = [child for child in definition.children if child.tag in _TIMERS and child.text]
    if len(times) != 1:
        source.refuse(
            event, f"the timer has {'several times' if times else 'no time'}", "set one date, duration or cycle"
        )
        return Wait()
    timer, text = _TIMERS[times[0].tag], times[0].text
    read = source.expression if text.startswith(("${", "#{")) else source.text
    value = read(event, "the timer", text, times[0])
    if value.language is Language.JSON:
        _check(source, event, timer, json_values.decode(value.text))
    if timer is Timer.CYCLE and event.tag == "intermediateCatchEvent":
        source.refuse(event, "an intermediate timer occurs once, so it cannot have a cycle", "use a date or a duration")
    return Wait(timer, value)


def _check(source: Source, event: Element, timer: Timer, time: object) -> None:
    """Refuses the event if `time` is not valid for this kind of timer."""
    try:
        timers.check(timer, time)
    except ExpressionError as error:
        source.refuse(event, f"the timer is not valid: {error}")
