"""Reads BPMN files as Workflow manifests. Their problems name the element, at its line in the file."""

from __future__ import annotations

from collections.abc import Iterable

from cloudless.core.spec import Metadata
from cloudless.resources.workflow.bpmn import files
from cloudless.resources.workflow.bpmn.document import Finding, Unreadable
from cloudless.resources.workflow.bpmn.process import compile_process
from cloudless.resources.workflow.manifest import WorkflowManifest
from cloudless.yamlfile.problem import Problem


def read_bpmn(
    sources: Iterable[tuple[str, bytes | str]], namespace: str
) -> tuple[list[WorkflowManifest], list[Problem]]:
    """`sources` are the names and contents of BPMN files, and of the forms that they link to."""
    manifests: dict[str, WorkflowManifest] = {}
    problems: list[Problem] = []
    forms: dict[str, str] = {}
    form_files: dict[str, str] = {}
    for file, data in sorted(sources, key=lambda source: not source[0].endswith(".form")):
        findings: list[Finding] = []
        try:
            if file.endswith(".form"):
                form_id, text = files.read_form(data)
                forms[form_id], form_files[form_id] = text, file
                continue
            for name, spec in files.workflows_of(data, forms):
                assert spec.bpmn is not None
                findings += compile_process(spec.bpmn.xml, spec.bpmn.process_id, spec.bpmn.forms).refusals
                if name in manifests:
                    what = f"workflow/{name} is already defined in {manifests[name].file}"
                    findings.append(Finding(0, "", what, "change the id of one of the two processes"))
                manifests[name] = WorkflowManifest(file, 1, Metadata(name, namespace), spec)
        except Unreadable as error:
            findings.append(error.finding)
        problems += [Problem(file, each.line, 0, each.element, each.message, each.remedy) for each in findings]
    linked = {form_id for each in manifests.values() if each.spec.bpmn for form_id in each.spec.bpmn.forms}
    for form_id in sorted(forms.keys() - linked) if not problems else ():
        what = f"no user task of these files links to the form {form_id[:100]}"
        problems.append(Problem(form_files[form_id], 0, 0, "", what, "apply it together with its process"))
    return list(manifests.values()), problems
