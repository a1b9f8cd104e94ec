"""Stores ingresses, and the last report of each ingress node."""

from typing import Annotated, Final

from cloudless.coordinator.apps.core.former_routes import remember_route
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.plain_kind import PlainKind
from cloudless.coordinator.core.table import Table
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.network.ingress.ownership import RULES_MAX, check_claim, claims, has_rivals
from cloudless.coordinator.network.ingress.shares import INGRESSES_MAX, RULES, usage
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.errors import NotFound
from cloudless.resources.ingress import monitors
from cloudless.resources.ingress.model import Ingress, IngressNodeReport, IngressSpec

SCHEMA: Final = 16


@quick_frozen
class PutIngress(Command):
    metadata: Metadata = Metadata()
    spec: IngressSpec = IngressSpec()
    expected_revision: int | None = None
    own_names: Annotated[bool, Since(18)] = False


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


TABLE: Final = Table(
    kind="ingress",
    record=Ingress,
    field="ingresses",
    since=10,
    tally=lambda record: claims(record.spec) | usage(record.metadata.namespace, record.spec),
)
NODES: Final = Table(kind="ingressnode", record=IngressNode, field="ingress_nodes", since=10)
TABLES: Final = (NODES,)


def _prepare(t: Transition, before: Ingress | None, record: Ingress) -> Ingress:
    """Checks a new record's claims to hosts, and returns it with `exempts_known_monitors` set."""
    totals = t.state.totals(Ingress)
    is_nearly_full = totals.get((RULES, ""), 0) + len(record.spec.rules) > RULES_MAX
    if is_nearly_full or has_rivals(totals, before.spec if before else None, record.spec):
        check_claim(t.state.table(Ingress), TABLE.key(record), record.spec)
    is_exempt = versions.level(t.state) >= monitors.SCHEMA if before is None else before.exempts_known_monitors
    return replace(record, exempts_known_monitors=is_exempt)


_KIND: Final = PlainKind(TABLE, "ingress", "ingresses", INGRESSES_MAX, prepare=_prepare)


def put_ingress(t: Transition, command: PutIngress) -> ApplyResult:
    result = _KIND.put(t, command)
    if command.own_names and result.changed != "unchanged":
        stored = t.state.table(Ingress)[command.metadata.namespace, command.metadata.name]
        t.put(TABLE, replace(stored, own_names=True))
    return result


def delete_ingress(t: Transition, command: DeleteIngress) -> ApplyResult:
    """Deletes the ingress, after remembering its route."""
    if (ingress := t.state.table(Ingress).get((command.namespace, command.name))) is not None:
        remember_route(t, ingress)
    return _KIND.delete(t, command)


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
