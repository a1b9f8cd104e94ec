"""Serves the topology and process definitions."""

from collections.abc import AsyncIterator
from dataclasses import dataclass
from typing import Any

from cloudless.aio import work_pool
from cloudless.api.v1 import control_pb2, workflow_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.camunda import keys, searching
from cloudless.coordinator.workflows.compat.camunda.fields import TENANT
from cloudless.coordinator.workflows.compat.camunda.searching import Item
from cloudless.errors import NotFound
from cloudless.resources.workflow.bpmn import files
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.workflow.engine.model import graph


@dataclass(frozen=True, slots=True)
class Definition:
    """Holds a version of a workflow. One in YAML has its name as its process id."""

    view: Any
    graph: graph.Graph

    @property
    def name(self) -> str | None:
        return str(self.view.spec.description) or None

    @property
    def fields(self) -> Item:
        """Returns the Camunda fields that identify the process definition: id, key, version and tenant."""
        view = self.view
        return process_fields(view.spec.bpmn.process_id or view.name, version=view.version, generation=view.generation)


def process_fields(process_id: str, *, version: int, generation: int) -> Item:
    """Returns Camunda's fields for a process definition: `version` is its key, `generation` its version."""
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
        """Returns the process definition with this version uid, which it fetches once and caches."""
        if version not in self._known:
            self._known[version] = await self._get(version=version)
        return self._known[version]

    async def by_id(self, process_id: str, generation: int = 0) -> Definition:
        return await self._get(name=workflow_name(process_id), generation=generation)

    async def _get(self, **which: Any) -> Definition:
        """Fetches the workflow version that the arguments select, and returns it with its decoded graph."""
        request = workflow_pb2.GetWorkflowVersionRequest(namespace=self._exchange.namespace, **which)
        view = (await self._exchange.call("WorkflowService/GetWorkflowVersion", request)).version
        return Definition(view, graph.decode(view.graph))


def workflow_in(search: searching.Search) -> str:
    """Returns the workflow that a filter names, for the list RPC, or ""."""
    return workflow_name(search.filter["processDefinitionId"]) if "processDefinitionId" in search.filter else ""


async def topology(exchange: Exchange) -> Reply:
    """Describes each coordinator as a broker with the one partition. Only the health of the one that answers is
    known."""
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


def form_fields(form_id: str, *, version: int, generation: int) -> Item:
    """Returns the fields that identify a form. It has no versions of its own: it is part of a version of its
    workflow."""
    return {"formId": form_id, "formKey": keys.derived(version, form_id), "version": generation, "tenantId": TENANT}


async def search(exchange: Exchange) -> Reply:
    """Answers a search of process definitions, among all versions or only the latest."""
    sortable = {"name": str, "processDefinitionId": str, "processDefinitionKey": str, "version": int}
    wanted = await searching.read(exchange, tuple(sortable), **sortable, isLatestVersion=bool)
    latest, name, definitions = wanted.filter.get("isLatestVersion", False), workflow_in(wanted), Definitions(exchange)

    async def items() -> AsyncIterator[Item]:
        """Yields the definition of every version of the matching workflows, or only of the latest."""
        listing = workflow_pb2.ListWorkflowsRequest(options=control_pb2.ListOptions(namespace=exchange.namespace))
        async for workflow in searching.listed(exchange, "WorkflowService/ListWorkflows", listing, "workflows"):
            if name not in ("", workflow.metadata.name):
                continue
            request = workflow_pb2.ListWorkflowVersionsRequest(
                namespace=exchange.namespace, name=workflow.metadata.name
            )
            versions = searching.listed(exchange, "WorkflowService/ListWorkflowVersions", request, "versions")
            for version in [workflow.version] if latest else reversed([entry.version async for entry in versions]):
                yield await _described(exchange, await definitions.by_key(version))

    return Reply(await wanted.without("isLatestVersion").answer(items()))


async def _described(exchange: Exchange, definition: Definition) -> Item:
    """Returns the definition's response item, with its name, resource and whether it has a start form."""
    item = definition.fields
    item |= {"version": item.pop("processDefinitionVersion"), "name": definition.name, "versionTag": None}
    resource = f"{item['processDefinitionId']}.{'bpmn' if definition.view.spec.bpmn.xml else 'yaml'}"
    has_form = bool((await _start_form(exchange, definition))[0])
    return item | {"resourceName": resource, "hasStartForm": has_form, "state": "ACTIVE"}


async def _start_form(exchange: Exchange, definition: Definition) -> tuple[str, str | None]:
    """Returns the id and schema of the start form. The id is empty if there is none, and the schema None if it is not
    deployed."""
    bpmn = definition.view.spec.bpmn
    if "formDefinition" not in bpmn.xml and "formRef" not in bpmn.xml:
        return "", None
    return await work_pool.run(exchange.namespace, files.start_form, bpmn.xml, bpmn.process_id, dict(bpmn.forms))


async def _named(exchange: Exchange) -> Definition:
    """Returns the definition that the path's key names."""
    return await Definitions(exchange).by_key(keys.number(exchange.variables["key"], "processDefinitionKey"))


async def get(exchange: Exchange) -> Reply:
    return Reply(await _described(exchange, await _named(exchange)))


async def start_form(exchange: Exchange) -> Reply:
    """Answers with the definition's start form, or 204 if it has none; an undeployed one is NotFound."""
    definition = await _named(exchange)
    form_id, schema = await _start_form(exchange, definition)
    if not form_id:
        return Reply(status=204)
    if schema is None:
        what = f"the start form {form_id[:100]} has not been deployed"
        raise NotFound(what, reason="FormNotFound", remedy="deploy its .form file")
    view = definition.view
    return Reply(form_fields(form_id, version=view.version, generation=view.generation) | {"schema": schema})


async def xml(exchange: Exchange) -> Reply:
    """Replies with the definition's BPMN XML, or with 204 if it has none."""
    text = (await _named(exchange)).view.spec.bpmn.xml
    return Reply(text.encode(), content_type="text/xml; charset=utf-8") if text else Reply(status=204)
