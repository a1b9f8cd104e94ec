"""A BPMN file as workflows, and the forms of its user tasks."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Final

from cloudless.resources.workflow.bpmn import document
from cloudless.resources.workflow.bpmn.document import Unreadable
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.resources.workflow.bpmn.process import executable
from cloudless.resources.workflow.bpmn.tasks import FORM_ID, FORM_KEY
from cloudless.resources.workflow.model import WorkflowBpmn, WorkflowSpec

PROCESSES_MAX: Final = 32  # each workflow holds, and parses, the whole file
_EMBEDDED: Final = "camunda-forms:bpmn:"


def workflows_of(data: bytes | str) -> list[tuple[str, WorkflowSpec]]:
    """The name and spec for each executable process, neither linked nor compiled yet. Raises Unreadable."""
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
    """The id and the text of a Camunda form. Raises Unreadable."""
    text = data if isinstance(data, str) else document.decode(data)
    try:
        form = json.loads(text)
    except (ValueError, RecursionError) as error:
        raise Unreadable(getattr(error, "lineno", 0), "the form is not valid JSON", "export it again") from None
    if not isinstance(form, dict) or not isinstance(form.get("id"), str) or not form["id"]:
        raise Unreadable(1, "the form has no id", "set one in the modelling tool")
    return form["id"], text


def form_of(spec: WorkflowSpec, headers: Mapping[str, str]) -> str | None:
    """The JSON text of a user task's form, linked or embedded, by the headers of its node."""
    if spec.bpmn is None:
        return None
    if not headers.get(FORM_KEY, "").startswith(_EMBEDDED):
        return spec.bpmn.forms.get(headers.get(FORM_ID, ""))
    wanted = "zeebe:userTaskForm", headers[FORM_KEY].removeprefix(_EMBEDDED)
    return next((each.text for each in document.parse(spec.bpmn.xml).walk() if (each.tag, each.id) == wanted), None)
