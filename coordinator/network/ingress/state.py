"""Stores ingresses, and the last report of each ingress node."""

from __future__ import annotations

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.preconditions import expect_revision
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.network.ingress.ownership import check_claim
from cloudless.core.quick import quick_frozen
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound, ResourceExhausted
from cloudless.resources.ingress.model import Ingress, IngressNodeReport, IngressSpec

SCHEMA: Final = 16
INGRESSES_MAX: Final = 5000  # every coordinator holds all records in memory


@quick_frozen
class PutIngress(Command):
    metadata: Metadata = Metadata()
    spec: IngressSpec = IngressSpec()
    expected_revision: int | None = None


@quick_frozen
class DeleteIngress(Command):
    namespace: str = ""
    name: str = ""


@quick_frozen
class ReportIngress(Command):
    node_id: str = ""
    report: IngressNodeReport = IngressNodeReport()


@quick_frozen
class IngressNode:
    metadata: Metadata = Metadata()
    report: IngressNodeReport = IngressNodeReport()
    enrolled_at_ms: int = 0
    revision: int = 0


TABLE: Final = Table(kind="ingress", record=Ingress, field="ingresses", since=10)
NODES: Final = Table(kind="ingressnode", record=IngressNode, field="ingress_nodes", since=10)
TABLES: Final = (NODES,)


def put_ingress(t: Transition, command: PutIngress) -> ApplyResult:
    metadata, spec, ingresses = command.metadata, command.spec, t.state.table(Ingress)
    before = ingresses.get((metadata.namespace, metadata.name))
    expect_revision(before, command.expected_revision, resource=f"ingress {metadata.namespace}/{metadata.name}")
    if before is None and len(ingresses) >= INGRESSES_MAX:
        raise ResourceExhausted(f"the limit of {INGRESSES_MAX} ingresses is reached", reason="TooManyIngresses")
    if before is not None and (before.metadata, before.spec) == (metadata, spec):
        return t.accepted("unchanged", revision=before.revision)
    check_claim(ingresses, (metadata.namespace, metadata.name), spec)
    created_at_ms = t.now_ms if before is None else before.created_at_ms
    t.put(TABLE, Ingress(metadata, spec, created_at_ms=created_at_ms, updated_at_ms=t.now_ms))
    return t.accepted("created" if before is None else "updated")


def delete_ingress(t: Transition, command: DeleteIngress) -> ApplyResult:
    key = (command.namespace, command.name)
    if key not in t.state.table(Ingress):
        raise NotFound(f"ingress {command.namespace}/{command.name} does not exist", reason="IngressNotFound")
    t.remove(TABLE, key)
    return t.accepted("deleted")


def report_ingress(t: Transition, command: ReportIngress) -> ApplyResult:
    node = t.state.nodes.get(command.node_id)
    if node is None:
        raise NotFound(f"node {command.node_id} does not exist", reason="NodeNotFound")
    for key in sorted(key for key in t.state.table(IngressNode) if key[1] not in t.state.nodes):
        t.remove(NODES, key)
    t.put(NODES, IngressNode(Metadata(node.id, ""), command.report, node.enrolled_at_ms))
    return t.accepted("updated")


COMMANDS: Final = (
    CommandType(PutIngress, put_ingress, since=SCHEMA),
    CommandType(DeleteIngress, delete_ingress, since=SCHEMA),
    CommandType(ReportIngress, report_ingress, since=SCHEMA),
)
