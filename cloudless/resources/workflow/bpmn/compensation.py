"""Finds the compensation handlers of a scope, and checks what its throw events refer to."""

from __future__ import annotations

from collections.abc import Mapping

from cloudless.resources.workflow.bpmn import events
from cloudless.resources.workflow.bpmn.document import Element
from cloudless.resources.workflow.bpmn.source import Source


def handlers(source: Source, container: Element, members: Mapping[str, Element]) -> dict[str, str]:
    """Returns the id of each compensation handler, by that of the activity that it undoes."""
    marked = {member.id for member in members.values() if member.flag("isForCompensation")}
    found: dict[str, str] = {}
    for event in container.all("boundaryEvent"):
        host = event.reference("attachedToRef")
        if events.trigger_of(source, event)[0] != "compensate" or host not in members:
            continue
        linked = source.associated.get(event.id, set()) & marked
        if not linked:
            remedy = "associate it with an activity of its scope that has the compensation marker"
            source.warn(event, "it has no compensation handler, so nothing is undone", remedy)
        elif len(linked) > 1 or host in found:
            source.refuse(event, "its activity has several compensation handlers", "put them into one subprocess")
        else:
            found[host] = linked.pop()
    for unused in marked - set(found.values()):
        source.warn(members[unused], "no compensation event is associated with it, so it never runs", "associate one")
    for flow in container.all("sequenceFlow"):
        start = members.get(flow.get("sourceRef"), flow)
        attached = start.tag == "boundaryEvent" and events.trigger_of(source, start)[0] == "compensate"
        if attached or marked & {flow.get("sourceRef"), flow.get("targetRef")}:
            source.refuse(flow, "it connects a compensation handler or its boundary event", "use an association")
    _check_references(source, container, members)
    return found


def _check_references(source: Source, container: Element, members: Mapping[str, Element]) -> None:
    """Refuses throw events that compensate an activity outside their scope.

    The events of an event subprocess may refer to the scope around it, and are checked with that.
    """
    if container.flag("triggeredByEvent"):
        return
    for scope in (container, *(member for member in members.values() if member.flag("triggeredByEvent"))):
        known = {"", *members, *(child.id for child in scope.children)}
        for event in (child for child in scope.children if child.tag in events.THROWING):
            if events.trigger_of(source, event)[1].reference("activityRef") not in known:
                source.refuse(event, "the activity to compensate is not in its scope", "choose one that is")
