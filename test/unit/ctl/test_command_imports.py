"""Imports are most of the time of an everyday command, so these tests name those that it must not make."""

from __future__ import annotations

import os
import subprocess
import sys
from dataclasses import replace

import pytest

from cloudless import contexts
from cloudless.testing.ctl import Ctl

pytestmark = pytest.mark.slow

RUN = """
from cloudless.ctl.main import App, run
def open_channel(address):
    import grpc
    return grpc.insecure_channel(address)
assert run(sys.argv[1:], App(open_channel=open_channel)) == 0
"""
WORKLOAD = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec: {containers: [{name: web, image: nginx}]}
"""
NEVER = {"asyncio", "cryptography", "grpc.aio", "opentelemetry", "prometheus_client", "rich", "structlog"}
DOMAIN_MODEL = {"msgspec", "cloudless.core.spec", "cloudless.manifest"}
# Each name stands for a module and all that are below it.
OF_OTHER_JOBS = {
    f"cloudless.{name}"
    for name in (
        "agent", "airflow_runtime", "archive", "backups", "batch", "console", "coordinator", "dask", "dev",
        "discovery.mdns", "problems", "release", "s3", "workflow", "core.declarations", "manifest.docs",
        "manifest.foreign.compose", "manifest.foreign.kubernetes", "resources.workflow", "ctl.resources.dags",
        "ctl.commands.backup", "ctl.commands.dashboard", "ctl.commands.doctor", "ctl.commands.machine",
        "ctl.commands.map", "ctl.commands.workflow",
    )
}  # fmt: skip


def imported(ctl: Ctl, program: str, *words: str) -> set[str]:
    argv = [sys.executable, "-c", f"import sys\n{program}\nprint(*sys.modules)", *words]
    environment = {**os.environ, "CLOUDLESS_CONFIG": str(ctl.config)}
    done = subprocess.run(argv, env=environment, input=WORKLOAD, stdout=subprocess.PIPE, text=True, check=True)
    return set(done.stdout.splitlines()[-1].split())


@pytest.mark.parametrize(
    ("command", "unused"),
    [
        ("get nodes", DOMAIN_MODEL),
        ("get workloads", DOMAIN_MODEL),
        ("get replicas", DOMAIN_MODEL),
        ("describe workload web", DOMAIN_MODEL),
        ("logs web", DOMAIN_MODEL),
        ("scale web --replicas 2", DOMAIN_MODEL),
        ("apply -f -", {"cloudless.ctl.resources.workload.describe"}),
    ],
)
def test_an_everyday_command_imports_little(ctl: Ctl, command: str, unused: set[str]) -> None:
    # As after a user's first command, the certificate's validity is known and it is not due for renewal.
    contexts.update(ctl.config, lambda known: known.merge(replace(known.get(), not_before_ms=1, expires_at_ms=2**43)))
    ctl.control.add_node("n1")
    assert ctl("apply", "-f", "-", stdin=WORKLOAD.encode()).code == 0
    ctl.control.script.logs["web-00000"] = b"ready\n"
    modules = imported(ctl, RUN, *command.split())
    forbidden = tuple(f"{name}." for name in NEVER | OF_OTHER_JOBS | unused)
    assert sorted(name for name in modules if f"{name}.".startswith(forbidden)) == []


def test_tables_of_common_types_need_no_domain_model(ctl: Ctl) -> None:
    program = "from cloudless.ctl import resources\nfor word in sys.argv[1:]: resources.find(word)"
    modules = imported(ctl, program, "apps", "buckets", "events", "ingresses", "secrets", "services", "volumes")
    assert "cloudless.ctl.resources.volume.resource" in modules
    assert modules & DOMAIN_MODEL == set()
