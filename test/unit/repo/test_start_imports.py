"""A feature that is not used costs the agent no memory and `cloudlessctl apply` no time, because it is not imported."""

import subprocess
import sys

import pytest

AGENT = """
import cloudless.agent.main, cloudless.agent.device, cloudless.identity.renewal
import cloudless.agent.runtime.containerd.runtime, cloudless.agent.runtime.process.runtime
"""
APPLY = """
import cloudless.ctl.main
assert cloudless.ctl.main.run(["apply", "--dry-run", "-f", "-"]) == 0
"""
WORKLOAD = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: one}
spec: {containers: [{name: main, process: [/bin/true]}]}
"""
LIBRARIES = (
    "rich pygments aiohttp boto3 botocore httpx acme requests numpy jsonschema cel_expr_python re2 wasmtime aioquic"
    " dns lexicon"
)


def imported(program: str, *packages: str) -> list[str]:
    """The modules of these packages that the program imports."""
    argv = [sys.executable, "-c", f"{program}\nimport sys; print(*sys.modules)"]
    modules = subprocess.run(argv, input=WORKLOAD, stdout=subprocess.PIPE, text=True, check=True).stdout.split()
    assert "cloudless.core.spec" in modules
    return [name for name in modules if f"{name}.".startswith(tuple(f"{package}." for package in packages))]


@pytest.mark.slow
def test_the_agent_imports_no_unused_feature():
    features = (
        "agent.ingress agent.storage.s3 agent.storage.chunks agent.storage.repair agent.snapshots.worker "
        "workflow.expressions workflow.engine.advance workflow.engine.model.graph resources.workflow builtin_worker "
        "manifest client console coordinator ctl agent.channels.server agent.logs.follower agent.steps agent.snapshots"
    )
    packages = (*LIBRARIES.split(), "yaml", "psutil", "tarfile", *(f"cloudless.{name}" for name in features.split()))
    assert imported(AGENT, *packages) == []


def test_applying_a_workload_imports_no_other_kind():
    kinds = ("ingress", "workflow", "bucket", "volume", "volumesnapshot", "autoscaler", "networkpolicy", "configmap")
    kinds += ("policy", "secret", "service")
    packages = [f"cloudless.{side}resources.{kind}" for kind in kinds for side in ("", "ctl.")]
    others = ("cloudless.manifest.foreign", "cloudless.console", "textual", "cryptography", "structlog", "asyncio")
    assert imported(APPLY, *LIBRARIES.split(), *packages, *others) == []


def test_the_deferred_asyncio_api_of_grpc_works():
    program = """
import grpc

async def call():
    async with grpc.aio.insecure_channel("unix:/nonexistent") as channel:
        try:
            await channel.unary_unary("/a/b")(b"")
        except grpc.aio.AioRpcError:
            return "refused"

import asyncio.events
assert asyncio.run(call()) == "refused"
"""
    assert imported(APPLY + program, "grpc.aio._channel") == ["grpc.aio._channel"]


def test_a_subsystem_that_is_loaded_on_use_brings_no_metric_of_its_own():
    """Its metrics would be missing until then, which breaks a dashboard."""
    program = """
import cloudless.agent.main
from prometheus_client import REGISTRY
before = {metric.name for metric in REGISTRY.collect()}
from cloudless.agent.subsystems import channels, keep_awake, limits, logs, replica_files, steps, upgrades, volumes
import cloudless.agent.snapshots.tasks
assert {metric.name for metric in REGISTRY.collect()} == before
"""
    assert imported(program, "cloudless.agent.subsystems.logs") == ["cloudless.agent.subsystems.logs"]


@pytest.mark.slow
@pytest.mark.parametrize("daemon", ["coordinator.main", "agent.main", "agent.storage.process"])
def test_a_daemon_keeps_few_functions_that_compute_annotations(daemon):
    """On Python 3.14, they would take 3 to 9 MiB."""
    program = f"""
import gc, types, cloudless.{daemon}
names = [each.__name__ for each in gc.get_objects() if type(each) is types.FunctionType]
print(names.count("__annotate__") / len(names))
"""
    assert float(subprocess.check_output([sys.executable, "-c", program])) < 0.15
