"""Compiles variable mappings, and the markers that repeat an activity."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from cloudless.resources.workflow.bpmn import rest_connector
from cloudless.resources.workflow.bpmn.document import Element
from cloudless.resources.workflow.bpmn.source import Source, constant
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import Assignment, Each, Language, Loop, Value
from cloudless.workflow.engine.values import json_values

_COUNTER: Final = "loopCounter"
_PATH: Final = re.compile(r"\s*([^\W\d]\w*)(\.\w+)*\s*")
_TARGET_DEPTH_MAX: Final = 16


def mappings(source: Source, owner: Element, direction: str) -> tuple[Assignment, ...]:
    """Compiles an element's variable mappings for a `direction`, which is input or output."""
    found = []
    for holder in owner.extensions():
        for mapping in holder.all(f"zeebe:{direction}") if holder.tag == "zeebe:ioMapping" else ():
            text = mapping.attributes.get("source", "")
            value = source.text(owner, f"the {direction} mapping", text, mapping) if text else constant(None)
            found.append(assignment(source, owner, value, mapping.get("target").split(".")))
            if re.search(r"\{\{\s*secrets\.", text) and not (direction == "input" and rest_connector.is_rest(owner)):
                source.warn(owner, "{{secrets.NAME}} is not replaced", "give the secret to the worker", at=mapping)
        for parameter in holder.all(f"camunda:{direction}Parameter") if holder.tag == "camunda:inputOutput" else ():
            if parameter.children:
                what = f"a parameter with a {parameter.children[0].tag[:40].partition(':')[2]} is not supported"
                source.refuse(owner, what, "use text or a simple ${...} expression", at=parameter)
            value = (
                source.text(owner, f"the {direction} parameter", parameter.text, parameter)
                if parameter.text
                else constant(None)
            )
            found.append(assignment(source, owner, value, [parameter.get("name")]))
    return tuple(found)


def assignment(source: Source, owner: Element, value: Value, target: Sequence[str]) -> Assignment:
    """Returns the assignment of the value to a variable path, refusing a path that is too deep."""
    if len(target) > _TARGET_DEPTH_MAX:
        source.refuse(owner, f"the target of a mapping has more than {_TARGET_DEPTH_MAX} parts", "shorten it")
    return Assignment(value, tuple(variable(source, owner, name.strip("`")) for name in target[:_TARGET_DEPTH_MAX]))


def variable(source: Source, owner: Element, name: str) -> str:
    """Returns the name of a variable, and refuses the element if it is not valid."""
    if not 0 < len(name) <= limits.NAME_CHARS_MAX or not name.isprintable():
        source.refuse(owner, "the name of a variable is missing or not valid", "use 1 to 256 characters")
    return name


def object_of(assignments: Sequence[Assignment]) -> Value:
    """Returns an expression for an object of the variables that the assignments have set."""
    names = (json_values.encode(name) for name in dict.fromkeys(entry.target[0] for entry in assignments))
    return Value(Language.CEL, "{" + ", ".join(f"{name}: vars[{name}]" for name in names) + "}")


def repetition(source: Source, owner: Element) -> dict[str, object]:
    """Returns the node fields for an activity's multi-instance or loop marker, or {} without one."""
    if (marker := owner.child("multiInstanceLoopCharacteristics")) is not None:
        return {"each": _compile_multi_instance(source, owner, marker)}
    if (marker := owner.child("standardLoopCharacteristics")) is None:
        return {}
    condition, maximum = (
        source.formal(owner, "the loop condition", marker.child("loopCondition")),
        marker.get("loopMaximum"),
    )
    if not re.fullmatch(r"([1-9][0-9]{0,8})?", maximum):
        source.refuse(owner, "loopMaximum is not a positive number", "correct or remove it", at=marker)
        return {}
    if condition is None and not maximum:
        source.refuse(owner, "the loop has neither a condition nor a maximum", "add one", at=marker)
    return {"loop": Loop(condition, marker.flag("testBefore"), int(maximum or 0), _COUNTER)}


def counter_from_zero(source: Source, owner: Element) -> tuple[Assignment, ...]:
    """Returns the assignment that counts instances from 0 in a file of Camunda 7. BPMN and Camunda 8 count from 1."""
    wanted = source.camunda7 and owner.child("multiInstanceLoopCharacteristics") is not None
    return (Assignment(Value(Language.CEL, "index"), (_COUNTER,)),) if wanted else ()


def _compile_multi_instance(source: Source, owner: Element, marker: Element) -> Each:
    zeebe = marker.extension("zeebe:loopCharacteristics") or marker
    collection = zeebe.get("inputCollection") or marker.get("camunda:collection")
    items = source.formal(owner, "the loop cardinality", marker.child("loopCardinality"))
    if collection:
        items = source.expression(owner, "the input collection", collection, zeebe)
    elif reference := _named(marker, "loopDataInputRef"):
        items = _read(reference)
    if items is None:
        source.refuse(owner, "the multi-instance marker has no collection and no cardinality", "add one", at=marker)
    if marker.get("behavior") not in ("", "All"):
        source.refuse(owner, "a multi-instance behavior other than All is not supported", "remove it", at=marker)
    item = zeebe.get("inputElement") or marker.get("camunda:elementVariable") or _named(marker, "inputDataItem")
    into = zeebe.get("outputCollection") or _named(marker, "loopDataOutputRef")
    collect, local = None, _named(marker, "outputDataItem")
    if text := zeebe.get("outputElement"):
        collect = source.expression(owner, "the output element", text, zeebe)
        # As in Camunda 8, its variable is local, so that the instances do not overwrite each other's.
        local = found[1] if (found := _PATH.fullmatch(text.removeprefix("="))) else ""
    elif local:
        collect = _read(local)
    return Each(
        items or constant(0),
        parallelism=int(marker.flag("isSequential")),
        variable=item and variable(source, owner, item),
        counter=_COUNTER,
        locals=(variable(source, owner, local),) if local else (),
        collect=collect if into else None,
        into=into and variable(source, owner, into),
        until=source.formal(owner, "the completion condition", marker.child("completionCondition")),
    )


def _named(marker: Element, tag: str) -> str:
    """Returns the text, name or id of the marker's child with this tag, or "" without one."""
    element = marker.child(tag)
    return "" if element is None else element.text or element.get("name") or element.id


def _read(name: str) -> Value:
    """Returns an expression that reads the variable of this name."""
    return Value(Language.CEL, f"vars[{json_values.encode(name[: limits.NAME_CHARS_MAX])}]")
