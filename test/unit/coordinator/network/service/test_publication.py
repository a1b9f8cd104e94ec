"""A node port is published where a node reports that it is open, and a closed one is a problem."""

from __future__ import annotations

import pytest

from cloudless.api.v1 import service_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.core.commands import ReportNode
from cloudless.coordinator.network.core import port_reports
from cloudless.coordinator.network.services.state import PutService
from cloudless.core.model import Feature, NodeState
from cloudless.core.replacing import replace
from cloudless.core.rules.service import with_defaults
from cloudless.core.service import Service, ServicePort, ServiceSpec
from cloudless.core.spec import Metadata, Protocol
from cloudless.problems.find import find_problems
from cloudless.problems.model import Facts
from cloudless.resources.service.publication import summary_of
from cloudless.testing.fakes.fabric_model import Fabric

KEY, TAKEN = "53/udp@192.0.2.1", "another program on the node uses it"


@pytest.mark.parametrize(
    ("reports", "summary", "reasons"),
    [
        ([("a", "open"), ("b", "open")], "2/2 nodes", []),
        ([("a", "open")], "1/2 nodes", []),  # the other has an old agent
        ([("a", "open"), ("b", TAKEN)], "1/2 nodes", ["NodePortClosed"]),
        ([("a", "open"), ("a", TAKEN)], "2/2 nodes", []),  # two agents on one host
        ([("a", "open"), ("b", "absent")], "1/1 nodes", []),
        ([("a", "absent"), ("b", "absent")], "0/0 nodes", ["NoNodeForPort"]),
    ],
)
def test_node_reports_determine_port_publication(reports, summary, reasons):
    fabric = Fabric()
    for node_id in ("n0", "n1"):
        fabric.join(node_id)
        device = replace(fabric.state.nodes[node_id].device, features=(Feature("containerd.services", True),))
        fabric.apply(ReportNode(node_id, NodeState.READY, device=device))
    port = ServicePort("dns", 53, "53", Protocol.UDP, 53, node_address="192.0.2.1")
    spec = with_defaults(ServiceSpec(workload="dns", ports=(port,)))
    fabric.apply(PutService(Metadata("dns", "default"), spec, network="10.192.0.0/16"))
    for number, (host, state) in enumerate(reports):
        command = port_reports.command_of(f"n{number}", service_pb2.NodePortReport(host=host, ports={KEY: state}))
        assert port_reports.needs_entry(fabric.state, command)
        fabric.apply(command)
        assert not port_reports.needs_entry(fabric.state, command)
    service = fabric.state.table(Service)["default", "dns"]
    message = to_proto(service, service_pb2.Service)
    message.publication.nodes.extend(port_reports.publication(fabric.state, service))
    assert summary_of(message) == summary
    assert [each.reason for each in find_problems(Facts(0, services=[message]))] == reasons
