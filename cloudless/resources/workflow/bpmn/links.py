"""Attaches the forms and DMN decisions that a process links to. Each version of its workflow holds a copy."""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import replace
from typing import Final, Literal, NamedTuple

from cloudless.resources.workflow.bpmn import document, files
from cloudless.resources.workflow.bpmn.dmn import DecisionFile
from cloudless.resources.workflow.bpmn.document import Unreadable
from cloudless.resources.workflow.bpmn.tasks import decision_id
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.workflow.engine.values.budget import Budget, OverBudget

_DMN_NAMESPACE: Final = re.compile(rb"""["']https?://www\.omg\.org/spec/DMN/""")


class Link(NamedTuple):
    kind: Literal["form", "decision"]
    id: str


class Resource(NamedTuple):
    file: str
    text: str


def is_resource(file: str, data: bytes | str) -> bool:
    """Returns whether the file is a form or a DMN file. Camunda also takes both BPMN and DMN as `.xml`."""
    start = data[:4096] if isinstance(data, bytes) else data[:4096].encode(errors="replace")
    return file.endswith((".form", ".dmn")) or (b"/spec/BPMN/" not in start and bool(_DMN_NAMESPACE.search(start)))


def read_resource(file: str, data: bytes | str, known: Mapping[Link, Resource]) -> dict[Link, Resource]:
    """Returns the form or the decisions that a file defines. Raises Unreadable, also for an id that is `known`."""
    text = data if isinstance(data, str) else document.decode(data)
    if file.endswith(".form"):
        defined = [Link("form", files.read_form(text)[0])]
    else:
        defined = [Link("decision", name) for name in DecisionFile(text, Budget()).decisions]
    if link := next((new for new in defined if new in known), None):
        what = f"the {link.kind} {link.id[:100]} is already defined in {known[link].file}"
        raise Unreadable(0, what, "change the id of one of the two")
    return dict.fromkeys(defined, Resource(file, text))


def check_decisions(xml: str, budget: Budget) -> DecisionFile:
    """Compiles every decision of a DMN file and returns the file. Raises Unreadable if one cannot be evaluated."""
    file = DecisionFile(xml, budget)
    try:
        for decision in file.decisions:
            file.compile(decision, "")
    except OverBudget as error:
        raise Unreadable(0, str(error), "split the file, or decide in a worker") from None
    return file


def links_of(spec: WorkflowSpec, *, pinned: bool = True) -> set[Link]:
    """Returns the forms and decisions that the process links to. Without `pinned`, a link is left out if a task binds
    it to its deployment or to a version tag."""
    assert spec.bpmn is not None
    found, left_out = set(), set()
    for process in document.parse(spec.bpmn.xml).all("process"):
        for element in process.walk() if spec.bpmn.process_id in ("", process.id) else ():
            form = Link("form", element.get("formId") or element.get("camunda:formRef"))
            link = Link("decision", decision_id(element)) if element.tag == "zeebe:calledDecision" else form
            found.add(link)
            if not pinned and (element.get("bindingType") or element.get("camunda:formRefBinding")) not in (
                "",
                "latest",
            ):
                left_out.add(link)
    return {kept for kept in found - left_out if kept.id}


def inherited(spec: WorkflowSpec, current: WorkflowSpec) -> dict[Link, Resource]:
    """Returns the resources that `spec` links to and lacks, from its workflow's `current` version. Raises
    Unreadable."""
    own = _resources(spec)
    others = {link: resource for link, resource in _resources(current).items() if link not in own}
    return {link: others[link] for link in sorted(links_of(spec) & others.keys())} if others else {}


def _resources(spec: WorkflowSpec) -> dict[Link, Resource]:
    """Returns the forms and decisions that the spec already holds, by link."""
    assert spec.bpmn is not None
    forms = {Link("form", name): Resource("", text) for name, text in spec.bpmn.forms.items()}
    return forms | {Link("decision", name): Resource("", text) for name, text in spec.bpmn.decisions.items()}


def attach(spec: WorkflowSpec, resources: Mapping[Link, Resource], links: set[Link]) -> WorkflowSpec:
    """Returns the spec with the resources for its `links`. They replace those that it has."""
    assert spec.bpmn is not None
    texts = {"form": dict(spec.bpmn.forms), "decision": dict(spec.bpmn.decisions)}
    for link in sorted(links & resources.keys()):
        texts[link.kind][link.id] = resources[link].text
    return replace(spec, bpmn=replace(spec.bpmn, forms=texts["form"], decisions=texts["decision"]))
