"""Deploys processes, DMN files and forms.

Camunda's tools deploy them in any order, often one file at a time, while a version of a workflow holds all that it
links to. Each decision and form is therefore also kept in a config map, for the processes that come later, and the
stored processes that link to it get a new version.
"""

import email
import hashlib
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import configmap_pb2, control_pb2, convert, workflow_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.camunda import keys, searching
from cloudless.coordinator.workflows.compat.camunda.definitions import form_fields, process_fields
from cloudless.coordinator.workflows.compat.camunda.fields import TENANT, unsupported
from cloudless.coordinator.workflows.compat.camunda.searching import Item
from cloudless.errors import InvalidArgument, NotFound
from cloudless.resources.workflow.bpmn import files, links
from cloudless.resources.workflow.bpmn.dmn import DecisionFile
from cloudless.resources.workflow.bpmn.document import Unreadable
from cloudless.resources.workflow.bpmn.links import Link, Resource
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.workflow.engine.values.budget import Budget

RESOURCES_MAX: Final = 100  # files, processes, and decisions with forms, of one deployment
_LINKS_MAX: Final = 1000
_KEPT_CHARS_MAX: Final = 8 * 2**20  # a DMN file counts once for each of its decisions
_PUT_WORKFLOW: Final = "WorkflowService/PutWorkflow"
_PUT_CONFIG_MAP: Final = "ConfigMapService/PutConfigMap"
_KINDS: Final = ("processDefinition", "decisionDefinition", "decisionRequirements", "form", "resource")


@dataclass(frozen=True, slots=True)
class _Process:
    file: str
    spec: WorkflowSpec
    links: set[Link]


@dataclass(slots=True)
class _Deployment:
    processes: dict[str, _Process] = field(default_factory=dict)  # by the name of the workflow
    resources: dict[Link, Resource] = field(default_factory=dict)
    decision_files: list[tuple[str, DecisionFile]] = field(default_factory=list)

    @property
    def linked(self) -> set[Link]:
        return {link for process in self.processes.values() for link in process.links}


async def deploy(exchange: Exchange) -> Reply:
    """Stores the uploaded files, after validating all of them. After an interruption, a repeat stores the rest."""
    content_type, body = exchange.headers.get("Content-Type", ""), await exchange.body()
    deployment = await work_pool.run(exchange.namespace, _read, content_type, body, size_bytes=len(body))
    kept = await kept_resources(exchange, deployment.linked | deployment.resources.keys())
    available = {link: Resource("", data["text"]) for link, data in kept.items()} | deployment.resources
    versions = {link: next_version(kept.get(link), resource.text) for link, resource in deployment.resources.items()}
    writes: dict[Link | str, tuple[str, Any]] = {}
    for link, resource in deployment.resources.items():
        config_map = configmap_pb2.PutConfigMapRequest()
        config_map.metadata.name, config_map.metadata.namespace = config_map_name(link), exchange.namespace
        config_map.spec.data.update(text=resource.text, version=str(versions[link]))
        writes[link] = _PUT_CONFIG_MAP, config_map
    for name, process in deployment.processes.items():
        workflow = workflow_pb2.PutWorkflowRequest()
        workflow.metadata.name, workflow.metadata.namespace = name, exchange.namespace
        convert.fill(links.attach(process.spec, available, process.links), workflow.spec)
        writes[name] = _PUT_WORKFLOW, workflow
    for workflow in await _dependents(exchange, deployment) if deployment.resources else ():
        writes[workflow.metadata.name] = _PUT_WORKFLOW, workflow
    stored = {}
    for dry_run in (True, False) if len(writes) > 1 else (False,):
        for subject, (rpc, request) in writes.items():
            request.dry_run = dry_run
            stored[subject] = await exchange.call(rpc, request)
    workflows = {name: stored[name].workflow for name in deployment.processes}
    key = max(
        [record.version for record in workflows.values()] or [stored[link].configmap.revision for link in versions]
    )
    items = (*_processes_and_forms(deployment, workflows, versions), *_decisions(deployment, versions))
    deployed = [dict.fromkeys(_KINDS) | item for item in items]
    return Reply({"deploymentKey": str(key), "tenantId": TENANT, "deployments": deployed})


def _files(content_type: str, data: bytes) -> list[tuple[str, bytes]]:
    """Returns the name and content of each resource in a multipart body."""
    head = f"Content-Type: {content_type}\r\n\r\n".encode("ascii", "replace")
    if data.lower().count(b"content-type:") + data.lower().count(b"content-disposition:") > 4 * RESOURCES_MAX:
        raise InvalidArgument(f"a deployment can have at most {RESOURCES_MAX} files", reason="BadValue")
    message: Any = email.message_from_bytes(head + data)
    if message.get_content_type() != "multipart/form-data" or message.defects or not message.is_multipart():
        raise InvalidArgument("the body must be complete multipart/form-data", reason="BadValue")
    found = []
    for part in message.get_payload():
        name, content = part.get_param("name", header="content-disposition"), part.get_payload(decode=True)
        if name == "resources" and content is not None:
            found.append((ascii(part.get_filename(""))[1:-1][:256], content))
        elif (name, content) != ("tenantId", TENANT.encode()):
            raise unsupported(f"the part {name!a} with this value")
    return found


def _read(content_type: str, data: bytes) -> _Deployment:
    """Parses a multipart body into a deployment, within its limits. Raises InvalidArgument."""
    try:
        given = _files(content_type, data)
    except ValueError, TypeError:  # the library raises these for malformed RFC 2231 parameters
        raise InvalidArgument("a header of the multipart body is malformed", reason="BadValue") from None
    if not given:
        raise InvalidArgument("a deployment needs a .bpmn, .dmn or .form file", reason="BadResource")
    found, budget = _Deployment(), Budget()
    for file, content in given:
        try:
            _add(found, file, content, budget)
        except Unreadable as error:
            raise InvalidArgument(f"{file}: {error}", reason="BadResource") from None
        too_many = max(len(found.processes), len(found.resources)) > RESOURCES_MAX or len(found.linked) > _LINKS_MAX
        if too_many or sum(len(resource.text) for resource in found.resources.values()) > _KEPT_CHARS_MAX:
            raise InvalidArgument(
                f"{file}: a deployment can have {RESOURCES_MAX} processes with {_LINKS_MAX} links,"
                f" and {RESOURCES_MAX} decisions and forms of 8 MiB in all",
                reason="BadResource",
                remedy="deploy fewer or smaller files",
            )
    return found


def _add(deployment: _Deployment, file: str, content: bytes, budget: Budget) -> None:
    """Parses one file, and adds its processes, decisions or form to the deployment."""
    if links.is_resource(file, content):
        deployment.resources |= (defined := links.read_resource(file, content, deployment.resources))
        link, resource = next(iter(defined.items()))
        if link.kind == "decision":
            deployment.decision_files.append((file, links.check_decisions(resource.text, budget)))
        return
    if not file.endswith((".bpmn", ".xml")):
        raise unsupported(f"{file}: a resource other than a .bpmn, .dmn or .form file")
    for name, spec in files.workflows_of(content):
        if name in deployment.processes:
            raise InvalidArgument(
                f"{file} repeats a process of {deployment.processes[name].file}", reason="BadResource"
            )
        deployment.processes[name] = _Process(file, spec, links.links_of(spec))


def config_map_name(link: Link) -> str:
    """Returns the name of a decision's or form's config map. Stored ones depend on this mapping, so it can never
    change."""
    digest = hashlib.sha256(link.id.encode(errors="replace")).hexdigest()[:8]
    return f"camunda-{link.kind}-{workflow_name(link.id)[:36]}-{digest}"


async def kept_resources(exchange: Exchange, wanted: set[Link]) -> dict[Link, dict[str, str]]:
    """Returns the data of the config maps that earlier deployments have left."""
    found = {}
    for link in sorted(wanted):
        request = configmap_pb2.GetConfigMapRequest(namespace=exchange.namespace, name=config_map_name(link))
        with suppress(NotFound):
            data = (await exchange.call("ConfigMapService/GetConfigMap", request)).configmap.spec.data
            if "text" in data:
                found[link] = dict(data)
    return found


def next_version(kept: dict[str, str] | None, text: str) -> int:
    """Returns the version that a resource has with this text: the stored one, or one more if the text differs."""
    if kept is None or not (version := kept.get("version", "")[:9]).isdecimal():
        return 1
    return int(version) if kept["text"] == text else int(version) + 1


async def _dependents(exchange: Exchange, deployment: _Deployment) -> list[workflow_pb2.PutWorkflowRequest]:
    """Returns the writes that update the stored processes which link to the deployment's decisions and forms."""
    found = []
    listing = workflow_pb2.ListWorkflowsRequest(options=control_pb2.ListOptions(namespace=exchange.namespace))
    async for stored in searching.listed(exchange, "WorkflowService/ListWorkflows", listing, "workflows"):
        if (size := len(stored.spec.bpmn.xml)) and stored.metadata.name not in deployment.processes:
            found.append(await work_pool.run(exchange.namespace, _relinked, stored, deployment, size_bytes=size))
    return [request for request in found if request is not None]


def _relinked(stored: workflow_pb2.Workflow, deployment: _Deployment) -> workflow_pb2.PutWorkflowRequest | None:
    """Returns the write that links a stored process to the deployment's resources, or None if nothing changes."""
    before = convert.from_proto(stored.spec, WorkflowSpec)
    if (after := links.attach(before, deployment.resources, links.links_of(before, pinned=False))) == before:
        return None
    request = workflow_pb2.PutWorkflowRequest(metadata=stored.metadata, expected_revision=stored.revision)
    convert.fill(after, request.spec)
    return request


def _processes_and_forms(deployment: _Deployment, stored: dict[str, Any], versions: dict[Link, int]) -> Iterator[Item]:
    forms = {link.id: resource.file for link, resource in deployment.resources.items() if link.kind == "form"}
    for name, workflow in stored.items():
        numbers = {"version": workflow.version, "generation": workflow.generation}
        process = process_fields(workflow.spec.bpmn.process_id, **numbers)
        yield {"processDefinition": {**process, "resourceName": deployment.processes[name].file}}
        for form_id in sorted(forms.keys() & set(workflow.spec.bpmn.forms)):
            yield {"form": {**form_fields(form_id, **numbers), "resourceName": forms[form_id]}}
    for link in sorted(versions.keys() - deployment.linked):
        if link.kind == "form":
            form = form_fields(link.id, version=versions[link], generation=versions[link])
            yield {"form": {**form, "resourceName": forms[link.id]}}


def _decisions(deployment: _Deployment, versions: dict[Link, int]) -> Iterator[Item]:
    """Yields the deployment response's items for each DMN file and each of its decisions."""
    for file, content in deployment.decision_files:
        own, root = (
            {decision: versions[Link("decision", decision)] for decision in content.decisions},
            content.definitions,
        )
        shared = {"decisionRequirementsId": root.id, "decisionRequirementsKey": keys.derived(own), "tenantId": TENANT}
        about = {"decisionRequirementsName": root.get("name"), "resourceName": file, "version": max(own.values())}
        yield {"decisionRequirements": {**shared, **about}}
        for decision, version in own.items():
            ids = {"decisionDefinitionId": decision, "decisionDefinitionKey": keys.derived(decision, version)}
            name = content.decisions[decision].get("name")
            yield {"decisionDefinition": {**shared, **ids, "name": name, "version": version}}
