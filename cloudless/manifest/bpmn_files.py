"""Reads BPMN files as Workflow manifests. Their problems name the element, at its line in the file."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import suppress

from cloudless.core.spec import Metadata
from cloudless.resources.workflow.bpmn import document, files, links
from cloudless.resources.workflow.bpmn.document import Remark, Unreadable
from cloudless.resources.workflow.bpmn.process import compile_process
from cloudless.resources.workflow.manifest import WorkflowManifest
from cloudless.yamlfile.problem import FileProblem


def read_bpmn(
    sources: Iterable[tuple[str, bytes | str]], namespace: str
) -> tuple[list[WorkflowManifest], list[FileProblem]]:
    """Returns the workflows and problems of BPMN files. `sources` has their names and contents, and those of the forms
    and DMN files that they link to."""
    manifests: dict[str, WorkflowManifest] = {}
    problems: list[FileProblem] = []
    resources: dict[links.Link, links.Resource] = {}
    linked: set[links.Link] = set()
    for file, data in sorted(sources, key=lambda source: not links.is_resource(*source)):
        findings: list[Remark] = []
        try:
            if links.is_resource(file, data):
                others = {link: resource for link, resource in resources.items() if resource.file != file}
                resources |= links.read_resource(file, data, others)
                continue
            for name, plain in files.workflows_of(data):
                linked |= (wanted := links.links_of(plain))
                spec = links.attach(plain, resources, wanted)
                bpmn = spec.bpmn
                assert bpmn is not None
                findings += compile_process(bpmn.xml, bpmn.process_id, bpmn.forms, decisions=bpmn.decisions).refusals
                if name in manifests:
                    what = f"workflow/{name} is already defined in {manifests[name].file}"
                    findings.append(Remark(0, "", what, "change the id of one of the two processes"))
                manifests[name] = WorkflowManifest(file, 1, Metadata(name, namespace), spec)
        except Unreadable as error:
            findings.append(error.finding)
        problems += [
            FileProblem(file, finding.line, 0, finding.element, finding.message, finding.remedy) for finding in findings
        ]
    return list(manifests.values()), problems or _unused(resources, linked)


def idle_files(sources: Mapping[str, bytes]) -> set[str]:
    """Returns the diagrams without an executable process, and the forms and DMN files that no process links to.

    An unreadable file that may be needed is not among them, so that `read_bpmn` reports it.
    """
    idle: set[str] = set()
    linked: set[links.Link] = set()
    for file, data in sorted(sources.items(), key=lambda source: links.is_resource(*source)):
        with suppress(Unreadable):
            if links.is_resource(file, data):
                if not linked or linked.isdisjoint(links.read_resource(file, data, {})):
                    idle.add(file)
            elif any(process.flag("isExecutable") for process in document.parse(document.decode(data)).all("process")):
                linked.update(*(links.links_of(spec) for _, spec in files.workflows_of(data)))
            else:
                idle.add(file)
    return idle


def _unused(resources: dict[links.Link, links.Resource], linked: set[links.Link]) -> list[FileProblem]:
    """Returns a problem for each form or DMN file that no process links to."""
    used = {resource.file for link, resource in resources.items() if link in linked}
    problems: dict[str, FileProblem] = {}
    for link, (file, _) in resources.items():
        if file not in used:
            task = "user task" if link.kind == "form" else "business rule task"
            what = f"no {task} of these files links to the {link.kind} {link.id[:100]}"
            problems.setdefault(file, FileProblem(file, 0, 0, "", what, "apply it together with its process"))
    return list(problems.values())
