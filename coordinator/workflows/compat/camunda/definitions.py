"""The topology, deployments and process definitions."""

from __future__ import annotations

import email
from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import control_pb2, convert, workflow_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.camunda import keys, searching
from cloudless.coordinator.workflows.compat.camunda.fields import TENANT, unsupported
from cloudless.coordinator.workflows.compat.camunda.searching import Item
from cloudless.errors import InvalidArgument
from cloudless.resources.workflow.bpmn import files
from cloudless.resources.workflow.bpmn.document import Unreadable
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.workflow.engine import graph

RESOURCES_MAX: Final = 100  # files, and processes, of one deployment


@dataclass(frozen=True, slots=True)
class Definition:
    """A version of a workflow. One in YAML has its name as its process id."""

    view: Any
    graph: graph.Graph

    @property
    def name(self) -> str | None:
        return str(self.view.spec.description) or None

    @property
    def fields(self) -> Item:
        view = self.view
        return process_fields(view.spec.bpmn.process_id or view.name, version=view.version, generation=view.generation)


def process_fields(process_id: str, *, version: int, generation: int) -> Item:
    return {
        "processDefinitionId": process_id,
        "processDefinitionKey": str(version),
        "processDefinitionVersion": generation,
        "tenantId": TENANT,
    }


class Definitions:
    """Caches the definitions that one request looks up."""

    def __init__(self, exchange: Exchange) -> None:
        self._exchange = exchange
        self._known: dict[int, Definition] = {}

    async def by_key(self, version: int) -> Definition:
        if version not in self._known:
            self._known[version] = await self._get(version=version)
        return self._known[version]

    async def by_id(self, process_id: str, generation: int = 0) -> Definition:
        return await self._get(name=workflow_name(process_id), generation=generation)

    async def _get(self, **which: Any) -> Definition:
        request = workflow_pb2.GetWorkflowVersionRequest(namespace=self._exchange.namespace, **which)
        view = (await self._exchange.call("WorkflowService/GetWorkflowVersion", request)).version
        return Definition(view, graph.decode(view.graph))


def workflow_in(search: searching.Search) -> str:
    """The workflow that a filter names, for the list RPC."""
    return workflow_name(search.filter["processDefinitionId"]) if "processDefinitionId" in search.filter else ""


async def topology(exchange: Exchange) -> Reply:
    """Each coordinator is a broker with the one partition. Only the health of the one that answers is known."""
    status = await exchange.call("ClusterService/GetStatus", control_pb2.GetStatusRequest())
    members = (
        await exchange.call("ClusterService/ListCoordinators", control_pb2.ListCoordinatorsRequest())
    ).coordinators
    brokers = []
    for position, member in enumerate(members):
        host, _, port = next(iter(member.api_addresses), ":0").rpartition(":")
        role = "leader" if member.id == status.leader_id else "follower"
        health = "healthy" if status.leader_id else "unhealthy"
        partition = {"partitionId": 1, "role": role, "health": health, "state": "active"}
        where = {"nodeId": position, "brokerId": member.id, "host": host, "port": int(port)}
        brokers.append({**where, "partitions": [partition], "version": member.version})
    sizes = {"clusterSize": len(brokers), "partitionsCount": 1, "replicationFactor": len(brokers)}
    about = {"clusterId": status.trust_domain, "gatewayVersion": status.version, "lastCompletedChangeId": "-1"}
    return Reply({"brokers": brokers, **sizes, **about})


def _resources(content_type: str, data: bytes) -> list[tuple[str, bytes]]:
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


def _deployment(content_type: str, data: bytes) -> tuple[dict[str, tuple[str, WorkflowSpec]], dict[str, str]]:
    """The file and spec of each workflow by name, and the file of each form by id."""
    workflows: dict[str, tuple[str, WorkflowSpec]] = {}
    forms: dict[str, tuple[str, str]] = {}
    try:
        resources = _resources(content_type, data)
    except (ValueError, TypeError):  # the library raises these for malformed RFC 2231 parameters
        raise InvalidArgument("a header of the multipart body is malformed", reason="BadValue") from None
    for file, content in sorted(resources, key=lambda each: not each[0].endswith(".form")):
        try:
            if file.endswith(".form"):
                form_id, text = files.read_form(content)
                if form_id in forms:
                    raise InvalidArgument(f"{file} has the id of the form {forms[form_id][0]}", reason="BadResource")
                forms[form_id] = file, text
                continue
            if not file.endswith((".bpmn", ".xml")):
                raise unsupported(f"{file}: a resource other than a .bpmn or .form file")
            found = files.workflows_of(content, {form_id: text for form_id, (_, text) in forms.items()})
        except Unreadable as error:
            raise InvalidArgument(f"{file}: {error}", reason="BadResource") from None
        if not found or workflows.keys() & dict(found) or len(workflows) + len(found) > RESOURCES_MAX:
            cause = f"{file} has no executable process, repeats one, or exceeds the limit of {RESOURCES_MAX}"
            raise InvalidArgument(cause, reason="BadResource")
        workflows |= {name: (file, spec) for name, spec in found}
    linked = {form_id for _, spec in workflows.values() if spec.bpmn for form_id in spec.bpmn.forms}
    if not workflows or forms.keys() - linked:
        cause = "a deployment needs a BPMN file, and each form must come with a process that links to it"
        raise InvalidArgument(cause, reason="BadResource")
    return workflows, {form_id: file for form_id, (file, _) in forms.items()}


def form_fields(form_id: str, *, version: int, generation: int) -> Item:
    """A form has no versions of its own: it is part of a version of its workflow."""
    return {"formId": form_id, "formKey": keys.derived(version, form_id), "version": generation, "tenantId": TENANT}


async def deploy(exchange: Exchange) -> Reply:
    """Every process is validated before the first is stored."""
    content_type = exchange.headers.get("Content-Type", "")
    body = await exchange.body()
    workflows, forms = await work_pool.run(exchange.namespace, _deployment, content_type, body, size_bytes=len(body))
    stored = {}
    for dry_run in (True, False) if len(workflows) > 1 else (False,):
        for name, (_, spec) in workflows.items():
            request = workflow_pb2.PutWorkflowRequest(dry_run=dry_run)
            request.metadata.name, request.metadata.namespace = name, exchange.namespace
            convert.fill(spec, request.spec)
            stored[name] = (await exchange.call("WorkflowService/PutWorkflow", request)).workflow
    nothing = dict.fromkeys(("processDefinition", "decisionDefinition", "decisionRequirements", "form", "resource"))
    deployed: list[Item] = []
    for name, workflow in stored.items():
        process = process_fields(
            workflow.spec.bpmn.process_id, version=workflow.version, generation=workflow.generation
        )
        deployed.append({**nothing, "processDefinition": {**process, "resourceName": workflows[name][0]}})
        for form_id in sorted(workflow.spec.bpmn.forms):
            form = form_fields(form_id, version=workflow.version, generation=workflow.generation)
            deployed.append({**nothing, "form": {**form, "resourceName": forms[form_id]}})
    key = str(max(workflow.version for workflow in stored.values()))
    return Reply({"deploymentKey": key, "tenantId": TENANT, "deployments": deployed})


async def search(exchange: Exchange) -> Reply:
    sortable = {"name": str, "processDefinitionId": str, "processDefinitionKey": str, "version": int}
    wanted = await searching.read(exchange, tuple(sortable), **sortable, isLatestVersion=bool)
    filters = dict(wanted.filter)
    latest, name, definitions = filters.pop("isLatestVersion", False), workflow_in(wanted), Definitions(exchange)

    async def items() -> AsyncIterator[Item]:
        listing = workflow_pb2.ListWorkflowsRequest(options=control_pb2.ListOptions(namespace=exchange.namespace))
        async for workflow in searching.listed(exchange, "WorkflowService/ListWorkflows", listing, "workflows"):
            if name not in ("", workflow.metadata.name):
                continue
            request = workflow_pb2.ListWorkflowVersionsRequest(
                namespace=exchange.namespace, name=workflow.metadata.name
            )
            versions = searching.listed(exchange, "WorkflowService/ListWorkflowVersions", request, "versions")
            for version in [workflow.version] if latest else reversed([each.version async for each in versions]):
                definition = await definitions.by_key(version)
                item = definition.fields
                item |= {"version": item.pop("processDefinitionVersion"), "name": definition.name, "versionTag": None}
                suffix = "bpmn" if definition.view.spec.bpmn.xml else "yaml"
                resource = f"{item['processDefinitionId']}.{suffix}"
                yield item | {"resourceName": resource, "hasStartForm": False, "state": "ACTIVE"}

    return Reply(await searching.Search(filters, wanted.sort, wanted.offset, wanted.limit).answer(items()))


async def xml(exchange: Exchange) -> Reply:
    definition = await Definitions(exchange).by_key(keys.number(exchange.variables["key"], "processDefinitionKey"))
    text = definition.view.spec.bpmn.xml
    return Reply(text.encode(), content_type="text/xml; charset=utf-8") if text else Reply(status=204)
