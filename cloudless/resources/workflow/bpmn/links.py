"""The forms and DMN decisions that a process links to. Each version of its workflow holds a copy of them."""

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
    """Whether it is a form or a DMN file. Camunda also takes both BPMN and DMN as `.xml`."""
    start = data[:4096] if isinstance(data, bytes) else data[:4096].encode(errors="replace")
    return file.endswith((".form", ".dmn")) or (b"/spec/BPMN/" not in start and bool(_DMN_NAMESPACE.search(start)))


def read_resource(file: str, data: bytes | str, known: Mapping[Link, Resource]) -> dict[Link, Resource]:
    """What a form or a DMN file defines. Raises Unreadable, also for an id that is `known`."""
    text = data if isinstance(data, str) else document.decode(data)
    if file.endswith(".form"):
        defined = [Link("form", files.read_form(text)[0])]
    else:
        defined = [Link("decision", each) for each in DecisionFile(text, Budget()).decisions]
    if link := next((each for each in defined if each in known), None):
        what = f"the {link.kind} {link.id[:100]} is already defined in {known[link].file}"
        raise Unreadable(0, what, "change the id of one of the two")
    return dict.fromkeys(defined, Resource(file, text))


def check_decisions(xml: str, budget: Budget) -> DecisionFile:
    """Raises Unreadable if one of the file's decisions cannot be evaluated."""
    file = DecisionFile(xml, budget)
    try:
        for each in file.decisions:
            file.compile(each, "")
    except OverBudget as error:
        raise Unreadable(0, str(error), "split the file, or decide in a worker") from None
    return file


def links_of(spec: WorkflowSpec, *, pinned: bool = True) -> set[Link]:
    """Without `pinned`, a link is left out if a task binds it to its deployment or to a version tag."""
    assert spec.bpmn is not None
    found, left_out = set(), set()
    for process in document.parse(spec.bpmn.xml).all("process"):
        for each in process.walk() if spec.bpmn.process_id in ("", process.id) else ():
            form = Link("form", each.get("formId") or each.get("camunda:formRef"))
            link = Link("decision", decision_id(each)) if each.tag == "zeebe:calledDecision" else form
            found.add(link)
            if not pinned and (each.get("bindingType") or each.get("camunda:formRefBinding")) not in ("", "latest"):
                left_out.add(link)
    return {each for each in found - left_out if each.id}


def inherited(spec: WorkflowSpec, current: WorkflowSpec) -> dict[Link, Resource]:
    """What `spec` links to and lacks, from the `current` version of its workflow. Raises Unreadable."""
    own = _resources(spec)
    others = {link: each for link, each in _resources(current).items() if link not in own}
    return {link: others[link] for link in sorted(links_of(spec) & others.keys())} if others else {}


def _resources(spec: WorkflowSpec) -> dict[Link, Resource]:
    assert spec.bpmn is not None
    forms = {Link("form", name): Resource("", text) for name, text in spec.bpmn.forms.items()}
    return forms | {Link("decision", name): Resource("", text) for name, text in spec.bpmn.decisions.items()}


def attach(spec: WorkflowSpec, resources: Mapping[Link, Resource], links: set[Link]) -> WorkflowSpec:
    """The spec with the resources for its `links`. They replace those that it has."""
    assert spec.bpmn is not None
    texts = {"form": dict(spec.bpmn.forms), "decision": dict(spec.bpmn.decisions)}
    for link in sorted(links & resources.keys()):
        texts[link.kind][link.id] = resources[link].text
    return replace(spec, bpmn=replace(spec.bpmn, forms=texts["form"], decisions=texts["decision"]))
