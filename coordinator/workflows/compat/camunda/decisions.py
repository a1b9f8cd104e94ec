"""Evaluates the newest version of a decision outside any process. Nothing is stored."""

import time
import uuid
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from cloudless.aio import work_pool
from cloudless.api.v1 import configmap_pb2, control_pb2, workflow_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.camunda import deployments, keys, searching
from cloudless.coordinator.workflows.compat.camunda.fields import TENANT, body
from cloudless.coordinator.workflows.compat.camunda.searching import Item
from cloudless.errors import InvalidArgument, NotFound
from cloudless.resources.workflow.bpmn.dmn import DecisionFile
from cloudless.resources.workflow.bpmn.document import Element, Unreadable
from cloudless.resources.workflow.bpmn.links import Link
from cloudless.workflow.engine.values.budget import Budget, OverBudget
from cloudless.workflow.engine.values.json_values import decode, encode
from cloudless.workflow.expressions.context import Detached, ExpressionError
from cloudless.workflow.expressions.feel import decisions
from cloudless.workflow.expressions.meter import Meter


class _Found(NamedTuple):
    id: str
    file: DecisionFile


async def evaluate(exchange: Exchange) -> Reply:
    """Evaluates a decision by id or key. As in Camunda, one that fails gives status 200, with `failureMessage`."""
    given = await body(exchange, decisionDefinitionId=str, decisionDefinitionKey=str, variables=dict)
    name, key = given.get("decisionDefinitionId"), given.get("decisionDefinitionKey")
    if bool(name) == bool(key):
        raise InvalidArgument("give either decisionDefinitionId or decisionDefinitionKey", reason="FieldRequired")
    context = Detached(time.time_ns() // 1_000_000, decode(given.json("variables") or "{}"))
    try:
        if (found := await (_by_id(exchange, name) if name else _by_key(exchange, key))) is None:
            what = f"no current decision has the {'id' if name else 'key'} {(name or key)[:100]!r}"
            raise NotFound(what, reason="DecisionNotFound", remedy="deploy its DMN file")
        kept = await deployments.kept_resources(
            exchange, {Link("decision", decision) for decision in found.file.decisions}
        )
        versions = {decision: _version(kept.get(Link("decision", decision))) for decision in found.file.decisions}
        return Reply(await work_pool.run(exchange.namespace, partial(_evaluated, found, versions, context)))
    except (Unreadable, OverBudget) as error:
        raise InvalidArgument(f"the decision cannot be evaluated: {error}", reason="BadResource") from None


def _version(kept: dict[str, str] | None) -> int:
    """Returns the version number of the stored decision, or the first version's if there is none."""
    return deployments.next_version(kept, kept["text"] if kept else "")


async def _parsed(exchange: Exchange, xml: str) -> DecisionFile:
    return await work_pool.run(exchange.namespace, DecisionFile, xml, Budget(), size_bytes=len(xml))


async def _by_id(exchange: Exchange, name: str) -> _Found | None:
    """Finds a deployed decision, or else the copy in the workflow that was last applied with it."""
    for data in (await deployments.kept_resources(exchange, {Link("decision", name)})).values():
        return _Found(name, await _parsed(exchange, data["text"]))
    request = workflow_pb2.ListWorkflowsRequest(options=control_pb2.ListOptions(namespace=exchange.namespace))
    workflows = searching.listed(exchange, "WorkflowService/ListWorkflows", request, "workflows")
    copies = [
        (workflow.version, xml) async for workflow in workflows if (xml := workflow.spec.bpmn.decisions.get(name))
    ]
    return _Found(name, await _parsed(exchange, max(copies)[1])) if copies else None


async def _by_key(exchange: Exchange, key: str) -> _Found | None:
    """Finds a decision by its key. A key is a hash, so this reads the deployed decisions until one has it."""
    request = configmap_pb2.ListConfigMapsRequest(options=control_pb2.ListOptions(namespace=exchange.namespace))
    async for stored in searching.listed(exchange, "ConfigMapService/ListConfigMaps", request, "configmaps"):
        if stored.metadata.name.startswith("camunda-decision-") and "text" in (data := dict(stored.spec.data)):
            with suppress(Unreadable):
                file = await _parsed(exchange, data["text"])
                for name in file.decisions:
                    own = deployments.config_map_name(Link("decision", name)) == stored.metadata.name
                    if own and keys.derived(name, _version(data)) == key:
                        return _Found(name, file)
    return None


def _evaluated(found: _Found, versions: Mapping[str, int], context: Detached) -> Item:
    """Evaluates the decision and returns the response body."""

    def definition(name: str) -> Item:
        return {
            "decisionDefinitionId": name,
            "decisionDefinitionKey": keys.derived(name, versions[name]),
            "decisionDefinitionName": found.file.decisions[name].get("name"),
            "decisionDefinitionVersion": versions[name],
            "tenantId": TENANT,
        }

    traces: list[decisions.Trace] = []
    model, key, failure = found.file.compile(found.id, "result").text, keys.derived(uuid.uuid4()), None
    try:
        decisions.evaluate(model, context, Meter(), traces)
    except ExpressionError as error:
        failure = str(error)
    return definition(found.id) | {
        "decisionEvaluationKey": key,
        "decisionInstanceKey": key,
        "decisionRequirementsId": found.file.definitions.id,
        "decisionRequirementsKey": keys.derived(versions),
        "output": encode(None if failure else traces[-1].result),
        "failureMessage": failure,
        "failedDecisionDefinitionId": failure and traces[-1].id,
        "evaluatedDecisions": [
            definition(trace.id)
            | _explained(found.file.decisions[trace.id].child("dmn:decisionTable"), trace)
            | {"output": encode(trace.result), "decisionEvaluationInstanceKey": f"{key}-{number}"}
            for number, trace in enumerate(traces, 1)
        ],
    }


def _explained(table: Element | None, trace: decisions.Trace) -> Item:
    """Returns a decision's type, evaluated inputs and matched rules."""
    if table is None:
        return {"decisionDefinitionType": "LITERAL_EXPRESSION", "evaluatedInputs": [], "matchedRules": []}
    rules, outputs, matched = table.all("dmn:rule"), table.all("dmn:output"), []
    for number, row in trace.hits.items():
        rule: Item = {"ruleId": rules[number - 1].id, "ruleIndex": number}
        cells = [rule | _cell("output", *pair) for pair in zip(outputs, row, strict=True)]
        matched.append(rule | {"evaluatedOutputs": cells})
    inputs = [_cell("input", *pair) for pair in zip(table.all("dmn:input"), trace.inputs, strict=False)]
    return {"decisionDefinitionType": "DECISION_TABLE", "evaluatedInputs": inputs, "matchedRules": matched}


def _cell(kind: str, column: Element, value: object) -> Item:
    """Returns the id, name and JSON value of an evaluated input or output of a decision table."""
    name = column.get("label") or column.get("name")
    return {f"{kind}Id": column.id, f"{kind}Name": name, f"{kind}Value": encode(value)}
