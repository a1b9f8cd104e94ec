"""Reads a BPMN file as workflows, and finds the forms of its user tasks and start event."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Final

from cloudless.resources.workflow.bpmn import document
from cloudless.resources.workflow.bpmn.document import Element, Unreadable
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.resources.workflow.bpmn.process import executable
from cloudless.resources.workflow.bpmn.tasks import FORM_ID, FORM_KEY
from cloudless.resources.workflow.model import WorkflowBpmn, WorkflowSpec

PROCESSES_MAX: Final = 32  # each workflow holds, and parses, the whole file
_EMBEDDED: Final = "camunda-forms:bpmn:"


def workflows_of(data: bytes | str) -> list[tuple[str, WorkflowSpec]]:
    """Returns the name and spec of each executable process, neither linked nor compiled yet. Raises Unreadable."""
    xml = data if isinstance(data, str) else document.decode(data)
    found: dict[str, WorkflowSpec] = {}
    for process in executable(document.parse(xml)):
        if (name := workflow_name(process.id)) in found:
            raise Unreadable(process.line, f"two processes would both be workflow {name}", "change the id of one")
        if len(found) == PROCESSES_MAX:
            raise Unreadable(process.line, f"the file has more than {PROCESSES_MAX} executable processes", "split it")
        description = " ".join(process.get("name").split())[:1000]
        found[name] = WorkflowSpec(description=description, bpmn=WorkflowBpmn(xml, process.id))
    return list(found.items())


def read_form(data: bytes | str) -> tuple[str, str]:
    """Returns the id and the text of a Camunda form. Raises Unreadable."""
    text = data if isinstance(data, str) else document.decode(data)
    try:
        form = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise Unreadable(getattr(error, "lineno", 0), "the form is not valid JSON", "export it again") from None
    if not isinstance(form, dict) or not isinstance(form.get("id"), str) or not form["id"]:
        raise Unreadable(1, "the form has no id", "set one in the modelling tool")
    return form["id"], text


def form_of(spec: WorkflowSpec, headers: Mapping[str, str]) -> str | None:
    """Returns the JSON text of a user task's form, linked or embedded, found by its node's headers; or None."""
    if spec.bpmn is None:
        return None
    if not headers.get(FORM_KEY, "").startswith(_EMBEDDED):
        return spec.bpmn.forms.get(headers.get(FORM_ID, ""))
    return _embedded_form(document.parse(spec.bpmn.xml), headers[FORM_KEY].removeprefix(_EMBEDDED))


def start_form(xml: str, process_id: str, forms: Mapping[str, str]) -> tuple[str, str | None]:
    """Returns the id and the JSON text of a process's start form, linked or embedded, or ("", None)."""
    definitions = document.parse(xml)
    processes = (candidate for candidate in executable(definitions) if process_id in ("", candidate.id))
    for event in (event for process in processes for event in process.all("startEvent")):
        stated = event.extension("zeebe:formDefinition") or event
        if linked := stated.get("formId") or event.get("camunda:formRef"):
            return linked, forms.get(linked)
        if stated.get("formKey").startswith(_EMBEDDED):
            embedded = stated.get("formKey").removeprefix(_EMBEDDED)
            return embedded, _embedded_form(definitions, embedded)
    return "", None


def _embedded_form(definitions: Element, form_id: str) -> str | None:
    """Returns the text of the Zeebe user task form with this ID, or None."""
    return next(
        (item.text for item in definitions.walk() if (item.tag, item.id) == ("zeebe:userTaskForm", form_id)), None
    )
