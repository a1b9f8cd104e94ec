"""The CLI's calls follow from the coordinator's declarations."""

import ast
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from cloudless.api import rpc
from cloudless.api.methods import Unary
from cloudless.client._calls.rpcs import rpcs
from cloudless.coordinator.rpc.method import WRITE
from cloudless.coordinator.rpc.registry import METHODS

ROOT = Path(__file__).parents[3]
ECHO = SimpleNamespace(call=lambda *_, **options: options)


def test_each_call_is_sent_as_its_method_is_declared():
    unary = [(each, rpcs()[each.name]) for each in METHODS.values() if isinstance(rpcs().get(each.name), Unary)]
    sent = {method.name: typed(ECHO, typed.request()) for method, typed in unary}
    assert sent == {m.name: {"write": m.consistency is WRITE, "at_most_once": m.at_most_once} for m, _ in unary}
    assert all(sent[name]["write"] for name in ("RotateAuthority", "FinishAuthorityRotation", "AbortAuthorityRotation"))
    assert all(sent[name]["at_most_once"] for name in ("GetSecretValue", "PollTasks", "TestNotificationChannel"))


def test_a_dry_run_is_not_a_write():
    assert not rpc.PutVolume(ECHO, rpc.PutVolume.request(dry_run=True))["write"]


def test_no_command_names_an_rpc_by_a_string():
    untyped = [
        f"{path.relative_to(ROOT)}:{node.lineno}"
        for path in (ROOT / "ctl").rglob("*.py")
        for node in ast.walk(ast.parse(path.read_text()))
        if isinstance(node, ast.Call)
        and getattr(node.func, "attr", "") in ("call", "stream", "pages")
        and any(isinstance(each, ast.Constant) and each.value in rpcs() for each in node.args)
    ]
    assert untyped == []


def test_the_calls_load_no_messages():
    program = "import sys, cloudless.api.rpc; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    assert [name for name in loaded if "_pb2" in name or name.startswith(("grpc", "google.protobuf"))] == []


@pytest.mark.slow
def test_mypy_rejects_a_misspelt_field_and_the_wrong_request():
    program = """
from cloudless.api.v1 import control_pb2 as pb
from cloudless.api import rpc
from cloudless.ctl.app import App

def command(app: App) -> None:
    rpc.GetWorkload(app.client, pb.GetWorkloadRequest()).workload.status.ready
    rpc.GetWorkload(app.client, pb.GetWorkloadRequest()).workload.status.raedy
    rpc.ListWorkloads.pages(app.client, pb.ListWorkloadsRequest())[0][0].sepc
    next(rpc.WatchNodes(app.client, pb.WatchNodesRequest())[0]).snyced
    rpc.GetWorkload(app.client, pb.GetNodeRequest())
"""
    command = [sys.executable, "-m", "mypy", "--config-file=", "--ignore-missing-imports", "--follow-imports=silent"]
    done = subprocess.run(
        [*command, "--cache-dir=build/mypy-calls", "-c", program], cwd=ROOT, capture_output=True, text=True
    )
    errors = [line for line in done.stdout.splitlines() if ": error:" in line]
    assert len(errors) == 4, done.stdout + done.stderr
    for error, word in zip(errors, ("raedy", "sepc", "snyced", "GetNodeRequest"), strict=True):
        assert word in error
