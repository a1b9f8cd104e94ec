"""Compiles one process: its scopes, sequence flows and gateways, and the links between its elements."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

import msgspec
from msgspec.structs import replace

from cloudless.resources.workflow.bpmn import compensation, document, events, mappings, tasks, webhooks
from cloudless.resources.workflow.bpmn.document import Element, Remark, Unreadable
from cloudless.resources.workflow.bpmn.source import Source
from cloudless.resources.workflow.checker import DEPTH_MAX, GRAPH_BYTES_MAX
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import (
    ROOT,
    Catch,
    Definition,
    Edge,
    Join,
    Kind,
    Node,
    OnError,
    Split,
    StartEvent,
    Webhook,
)
from cloudless.workflow.engine.values.budget import OverBudget

_FINDINGS_MAX: Final = 100
_ID: Final = re.compile(r"[^\s:/]{1,200}")
_GATEWAYS: Final = {
    "exclusiveGateway": (Join.ANY, Split.FIRST),
    "parallelGateway": (Join.ALL, Split.ALL),
    "inclusiveGateway": (Join.ACTIVE, Split.ALL),
    "eventBasedGateway": (Join.ANY, Split.RACE),
}
_ACTIVITIES: Final = frozenset({*tasks.TASKS, "subProcess"})
_NODES: Final = frozenset({*_ACTIVITIES, *_GATEWAYS, *events.SUPPORTED})
# Children of a process or subprocess through which no token passes.
_PASSIVE: Final = re.compile(
    r"\w+:.*|data\w+|\w+LoopCharacteristics|sequenceFlow|incoming|outgoing|laneSet|association|textAnnotation|group"
    r"|documentation|extensionElements|ioSpecification|ioBinding|property|auditing|monitoring|categoryValueRef|supports"
    r"|supportedInterfaceRef|correlationSubscription|resourceRole|performer|humanPerformer|potentialOwner"
)


@dataclass(frozen=True, slots=True)
class CompiledProcess:
    """Holds the result of compiling a process. `definition` is None if there are refusals."""

    definition: Definition | None
    refusals: tuple[Remark, ...]
    warnings: tuple[Remark, ...] = ()


def executable(definitions: Element) -> list[Element]:
    """Returns the executable processes. Raises Unreadable if there is none."""
    processes = definitions.all("process")
    if not (found := [process for process in processes if process.flag("isExecutable")]):
        line = processes[0].line if processes else definitions.line
        raise Unreadable(line, "the file has no executable process", 'set isExecutable="true" on a process')
    return found


def compile_process(
    xml: str,
    process_id: str = "",
    forms: Mapping[str, str] | None = None,
    on_error: OnError = OnError.INCIDENT,
    decisions: Mapping[str, str] | None = None,
) -> CompiledProcess:
    """Compiles one process of a BPMN file. Without `process_id`, the file must have one executable process."""
    try:
        definitions = document.parse(xml)
        found = [process for process in executable(definitions) if process_id in ("", process.id)]
        if len(found) != 1:
            what = f"{len(found)} executable processes match the process id"
            raise Unreadable(definitions.line, what, "set processId to the id of one of them")
        source = Source(definitions, forms or {}, decisions or {})
        definition = _Compiler(source, on_error).process(found[0])
    except Unreadable as error:
        return CompiledProcess(None, (error.finding,))
    except OverBudget as error:
        return CompiledProcess(None, (Remark(0, "", str(error), "split it into processes that call each other"),))
    refusals, warnings = (
        tuple(sorted(set(findings))[:_FINDINGS_MAX]) for findings in (source.refusals, source.warnings)
    )
    return CompiledProcess(None if refusals else definition, refusals, warnings)


class _Compiler:
    def __init__(self, source: Source, on_error: OnError) -> None:
        self._source, self._on_error = source, on_error
        self._nodes: dict[str, Node] = {}
        self._bytes = 0
        self._webhooks: list[Webhook] = []

    def process(self, process: Element) -> Definition:
        """Compiles a process element to a definition with its nodes, start events and webhooks."""
        source = self._source
        if not _ID.fullmatch(process.id):
            source.refuse(process, "its id is missing or not valid", "use letters, digits, _ and -")
        source.check_extensions(process)
        starts = self._scope(process, ROOT, 0)
        found = (events.start_event(source, event) for event in process.all("startEvent"))
        triggered: list[StartEvent] = [start for start in found if start is not None]
        if not starts and not process.all("startEvent"):
            source.refuse(process, "the process has no element to start at", "add a start event")
        root = Node(ROOT, Kind.SCOPE, name=process.id, element="process", line=process.line, starts=starts, merge=True)
        return Definition((root, *self._nodes.values()), tuple(triggered), webhooks=tuple(self._webhooks))

    def _scope(self, container: Element, scope: str, depth: int) -> tuple[str, ...]:
        """Compiles the contents of a process or subprocess. Returns where its tokens begin."""
        source, members = self._source, {}
        if depth >= DEPTH_MAX:
            what = f"subprocesses are nested more than {DEPTH_MAX} levels deep"
            raise Unreadable(container.line, what, "use call activities")
        for element in container.children:
            if _PASSIVE.fullmatch(element.tag):
                continue
            if not _ID.fullmatch(element.id) or element.id in self._nodes:
                source.refuse(element, "its id is missing, not valid or not unique", "give it an id of its own")
                continue
            if len(self._nodes) >= limits.NODES_MAX or self._bytes > GRAPH_BYTES_MAX:
                what = f"the process has more than {limits.NODES_MAX} elements, or compiles to more than 4 MiB"
                raise Unreadable(element.line, what, "split it into processes that call each other")
            members[element.id] = element
            self._nodes[element.id] = Node(element.id, Kind.SET)  # reserves its id, and its place before its contents
            node = self._nodes[element.id] = self._node(element, container, scope, depth)
            self._webhooks += filter(None, [webhooks.webhook_of(source, element, node)])
            self._bytes += len(msgspec.json.encode(node))
        edges = self._flows(container, members)
        self._links(members, edges)
        incoming = Counter(edge.to for outgoing in edges.values() for edge in outgoing)
        for element in members.values():
            self._connect(element, members, edges.get(element.id, []), incoming[element.id])
        for activity, handler in compensation.handlers(source, container, members).items():
            self._nodes[activity] = replace(self._nodes[activity], undone_by=handler)
        return self._starts(container, members, incoming)

    def _node(self, element: Element, container: Element, scope: str, depth: int) -> Node:
        source = self._source
        common: dict[str, Any] = {"scope": scope, "element": element.tag, "line": element.line}
        if refused := _unsupported(element):
            source.refuse(element, f"{refused} is not supported", "docs/bpmn.md lists the elements that are")
            return Node(element.id, Kind.SET, **common)
        source.check_extensions(element)
        if {element.get("startQuantity"), element.get("completionQuantity")} - {"", "0", "1"}:
            source.warn(element, "as in Camunda, its start and completion quantities are not applied", "use gateways")
        fields: dict[str, Any] = {
            "name": " ".join(element.get("name").split())[: limits.NAME_CHARS_MAX],
            "inputs": (*mappings.counter_from_zero(source, element), *mappings.mappings(source, element, "input")),
            "outputs": mappings.mappings(source, element, "output"),
            "merge": True,
            "on_error": self._on_error,
        }
        if element.tag in _GATEWAYS:
            fields |= {"kind": Kind.ROUTE, "split": _GATEWAYS[element.tag][1]}
        elif element.tag in events.SUPPORTED:
            fields |= events.fields_of(source, element, in_event_subprocess=_is_event_subprocess(container))
        elif element.tag == "subProcess":
            fields |= {"kind": Kind.SCOPE, "starts": self._scope(element, element.id, depth + 1)}
        else:
            fields |= tasks.TASKS[element.tag](source, element)
        if element.tag in _ACTIVITIES:
            fields |= mappings.repetition(source, element)
        return Node(element.id, **common, **fields)

    def _flows(self, container: Element, members: Mapping[str, Element]) -> dict[str, list[Edge]]:
        """Compiles a scope's sequence flows to edges, by the id of their source."""
        source = self._source
        edges: dict[str, list[Edge]] = {}
        flows = container.all("sequenceFlow")
        if len(flows) > 10 * limits.NODES_MAX:
            what = f"there are more than {10 * limits.NODES_MAX} sequence flows"
            raise Unreadable(container.line, what, "split it into processes that call each other")
        for flow in flows:
            start, end = members.get(flow.get("sourceRef")), members.get(flow.get("targetRef"))
            if start is None or end is None:
                source.refuse(flow, "it does not connect two elements of its own process or subprocess", "reconnect it")
                continue
            if start.tag == "endEvent" or end.tag in ("startEvent", "boundaryEvent"):
                what = "it leaves an end event" if start.tag == "endEvent" else f"it leads to a {end.tag}"
                source.refuse(flow, what, "reconnect it")
                continue
            if _is_event_subprocess(start) or _is_event_subprocess(end):
                source.refuse(flow, "it connects an event subprocess", "remove it")
                continue
            source.check_extensions(flow)
            default, condition = bool(flow.id) and start.get("default") == flow.id, flow.child("conditionExpression")
            if condition and condition.text and start.tag in ("parallelGateway", "eventBasedGateway"):
                source.warn(flow, f"a condition after a {start.tag} has no effect", "remove it")
                condition = None
            when = None if default else source.formal(flow, "the condition", condition)
            edges.setdefault(start.id, []).append(Edge(end.id, when, default, flow.id[:200]))
        return edges

    def _links(self, members: Mapping[str, Element], edges: dict[str, list[Edge]]) -> None:
        """Adds an edge from each link throw event to its catch event: a link is a sequence flow that is not drawn."""
        source, links = self._source, []
        for event in (member for member in members.values() if member.tag.startswith("intermediate")):
            trigger, definition = events.trigger_of(source, event)
            if trigger == "link":
                links.append((definition.get("name") or event.get("name"), event))
        targets: dict[str, str] = {}
        for name, event in links:
            if event.tag == "intermediateCatchEvent" and targets.setdefault(name, event.id) != event.id:
                source.refuse(event, "another catch event has the same link name", "rename one of the two")
        for name, event in (link for link in links if link[1].tag == "intermediateThrowEvent"):
            if name in targets:
                edges.setdefault(event.id, []).append(Edge(targets[name]))
            else:
                source.refuse(event, "no catch event of its scope has this link name", "add one")

    def _connect(self, element: Element, members: Mapping[str, Element], edges: list[Edge], incoming: int) -> None:
        """Sets the outgoing edges and the join of an element's node, and attaches a boundary event to its activity."""
        source = self._source
        if element.tag == "boundaryEvent":
            self._attach(element, members)
        if element.tag == "eventBasedGateway":
            self._check_race(element, members, edges)
        if element.tag == "exclusiveGateway" and sum(not (edge.when or edge.default) for edge in edges) > 1:
            source.warn(element, "several of its flows have no condition, and only the first can be taken", "add them")
        join = _GATEWAYS[element.tag][0] if element.tag in _GATEWAYS and incoming > 1 else Join.ANY
        needs_edge = bool(edges) and element.tag in ("exclusiveGateway", "inclusiveGateway")
        self._nodes[element.id] = replace(self._nodes[element.id], edges=tuple(edges), join=join, needs_edge=needs_edge)

    def _attach(self, event: Element, members: Mapping[str, Element]) -> None:
        """Attaches a boundary event to its activity, and for an error event adds the catch."""
        source, host = self._source, members.get(event.reference("attachedToRef"))
        if host is None or (host.tag in _NODES and host.tag not in _ACTIVITIES) or _is_event_subprocess(host):
            source.refuse(event, "it is not attached to an activity of its scope", "attach it to a task or subprocess")
            return
        interrupting = event.flag("cancelActivity", default=True)
        self._nodes[event.id] = replace(self._nodes[event.id], host=host.id, interrupting=interrupting)
        trigger, definition = events.trigger_of(source, event)
        if trigger == "escalation" and host.tag not in ("subProcess", "callActivity"):
            source.warn(event, "a task throws no escalation, so it never fires", "attach it to a subprocess or a call")
        if trigger != "error":
            return
        if not interrupting:
            source.refuse(event, "an error always interrupts its activity", 'remove cancelActivity="false"')
        catch, node = Catch((events.error_code(source, event, definition),), event.id, None, True), self._nodes[host.id]
        self._nodes[host.id] = replace(node, catches=(*node.catches, catch))

    def _check_race(self, gateway: Element, members: Mapping[str, Element], edges: list[Edge]) -> None:
        """Refuses the elements that cannot follow an event-based gateway, and a gateway that nothing follows."""
        if not edges:
            self._source.refuse(gateway, "no event follows it", "connect it to timer or message events")
        hosts = {member.reference("attachedToRef") for member in members.values()}
        for target in (members[edge.to] for edge in edges):
            node = self._nodes[target.id]
            if events.trigger_of(self._source, target)[0] not in (*events.SUPPORTED["intermediateCatchEvent"], "none"):
                continue  # it is refused for its trigger
            if node.wait is None or node.each or node.loop or node.inputs or target.id in hosts:
                remedy = "use a timer event, a message event, or a receive task without markers, inputs and boundaries"
                self._source.refuse(target, "it cannot follow an event-based gateway", remedy)

    def _starts(self, container: Element, members: Mapping[str, Element], incoming: Counter[str]) -> tuple[str, ...]:
        """Returns the ids of the elements at which a scope starts, and reports invalid start events."""
        source = self._source
        starts = [member for member in members.values() if member.tag == "startEvent"]
        loose = [
            member
            for member in members.values()
            if not incoming[member.id]
            and member.tag not in ("startEvent", "boundaryEvent")
            and not (_is_event_subprocess(member) or member.flag("isForCompensation"))
            and not (member.tag == "intermediateCatchEvent" and events.trigger_of(source, member)[0] == "link")
        ]
        if _is_event_subprocess(container) and (len(starts) != 1 or mappings.repetition(source, container)):
            source.refuse(
                container, "an event subprocess needs exactly one start event, and cannot repeat", "correct it"
            )
        if not starts:  # then every element without an incoming flow starts
            return tuple(member.id for member in loose)
        for member in loose:
            source.warn(member, "no sequence flow leads to it, so it never runs", "connect or remove it")
        if _is_event_subprocess(container):
            return (starts[0].id,)
        plain = [start for start in starts if events.trigger_of(source, start)[0] == events.NONE]
        for start in plain[1:]:
            source.refuse(start, "its scope has another start event without a trigger", "keep one of them")
        for start in starts if container.tag == "subProcess" else ():
            if events.trigger_of(source, start)[0] in ("timer", "message", "signal"):
                source.refuse(start, "the start event of a subprocess cannot have a trigger", "use a boundary event")
        return tuple(start.id for start in plain[:1])


def _is_event_subprocess(element: Element) -> bool:
    return element.tag == "subProcess" and element.flag("triggeredByEvent")


def _unsupported(element: Element) -> str:
    """Returns a phrase that names an unsupported element, or "" if it is supported."""
    if element.tag not in _NODES:
        return "this element"
    if element.tag == "eventBasedGateway" and (
        element.flag("instantiate") or element.get("eventGatewayType") == "Parallel"
    ):
        return "an event-based gateway that starts the process"
    return ""
