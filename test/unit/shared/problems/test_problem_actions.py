"""The next steps of problems that are calls of the API."""

from __future__ import annotations

import pytest
from google.protobuf import json_format

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2, control_pb2, ingress_pb2, trigger_pb2, types_pb2, upgrade_pb2, volume_pb2
from cloudless.problems.actions import actions_of
from cloudless.problems.find import find_problems
from cloudless.problems.messages import to_message
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.problems.unprotected import TURN_ON

NAMED = {"namespace": "shop", "name": "db"}
NODE = control_pb2.NodeView(
    node={"id": "db", "state": "NODE_STATE_READY", "device": {"device_class": "DEVICE_CLASS_DESKTOP"}},
    usage={"pressure": ["disk"]},
)
RESOURCES = {
    "app": app_pb2.App(git={"commit": {"id": "c0ffee1"}}),
    "node": NODE,
    "volume": volume_pb2.PersistentVolume(metadata=NAMED, status={"standby": {"synced_at_ms": 1}}),
    "workflow": trigger_pb2.Pipeline(failed_run=7),
    "workload": types_pb2.Workload(generation=2, runs=[{}]),
}
FACTS = Facts(0, nodes=[NODE], upgrade=upgrade_pb2.GetUpgradeResponse(status={"upgrade": {"release": "0.3.1"}}))
# An action with ! may lose data or interrupt a service, and one with ? asks first too.
EXPECTED = """
app UpdateAvailable UpdateApp?; app UpdateSkipped UpdateApp?; app UpdateCheckFailed UpdateApp;
app UpdateWaiting CancelAppUpdate!; app SyncFailing SyncApp; app CommitFailed SyncApp; app UpdateFailed;
app CommitWaiting ApproveAppCommit!; backup VolumesUnprotected PutDefaultProtection?;
bucket SnapshotFailed RequestBucketSnapshot; channel DeliveryFailing TestNotificationChannel;
coordinator NotVoting RemoveCoordinator!; coordinator MasterKey MigrateMasterKey?; gateway NoGateway UpdateNode?;
gateway GatewayWithoutIngress UpdateNode?; ingress NoIngressNode UpdateNode?; ingress BackendFailing;
node CertificateExpired CreateToken?; node NotReady UpdateNode?; node Pressure UpdateNode!;
storage CollectionSuspended ResumeCollection!; storage PruningSuspended ResumeCollection!;
storage HolderGone RemoveNode!; upgrade UpgradeStopped StartUpgrade? CancelUpgrade?; volume FilesDamaged ScrubVolume?;
volume ScrubFailed ScrubVolume; volume SnapshotFailed PutVolumeSnapshot; volume Lost TransferVolume!;
workflow LastRunFailed RerunWorkflowRun?; workload RolloutFailed ControlRollout?; workload LastRunFailed StartRun?
"""


@pytest.mark.parametrize("case", [each.strip() for each in EXPECTED.split(";")])
def test_each_action_is_a_valid_request_and_a_destructive_one_asks(case):
    kind, reason, *expected = case.split()
    problem = Problem(Severity.ERROR, kind, "db", reason, "cause", TURN_ON, "shop")
    actions = actions_of(problem, RESOURCES.get(kind), FACTS)
    assert [each.rpc + ("!" if each.destructive else "?" if each.warning else "") for each in actions] == expected
    for action in actions:
        json_format.Parse(action.request_json, getattr(rpc, action.rpc).request())
        assert action.warning or not action.destructive


def test_a_volume_without_a_copy_is_offered_no_failover():
    problem = Problem(Severity.CRITICAL, "volume", "db", "Lost", "cause", "step", "shop")
    assert actions_of(problem, volume_pb2.PersistentVolume(metadata=NAMED), FACTS) == ()


def test_the_problem_of_an_ingress_has_its_route_its_app_and_its_action():
    ingress = ingress_pb2.Ingress(
        metadata={"namespace": "shop", "name": "priv-team-test-1dd28d", "labels": {"cloudless.dev/app": "wiki"}},
        spec={"rules": [{"host": "priv.team.test", "path": "/docs/"}]},
        status={"problems": [{"reason": "NoIngressNode"}, {"reason": "BackendPending", "warning": True}]},
    )
    problems = find_problems(Facts(0, nodes=[NODE], ingresses=[ingress]))
    (message,) = (to_message(each) for each in problems if each.kind == "ingress")
    assert (message.title, message.app) == ("priv.team.test/docs", "wiki")
    assert [each.label for each in message.actions] == ["Serve ingresses on db"]
