"""Imports are most of the time of an everyday command, so these tests pin them. Import the rest where it is used."""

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


def imported(ctl: Ctl, program: str, *words: str) -> set[str]:
    argv = [sys.executable, "-c", f"import sys\n{program}\nprint(*sys.modules)", *words]
    environment = {**os.environ, "CLOUDLESS_CONFIG": str(ctl.config)}
    done = subprocess.run(argv, env=environment, input=WORKLOAD, stdout=subprocess.PIPE, text=True, check=True)
    return set(done.stdout.splitlines()[-1].split())


@pytest.mark.parametrize(
    ("command", "own_modules_max", "unused"),
    [
        ("get nodes", 95, DOMAIN_MODEL),
        ("get workloads", 100, DOMAIN_MODEL),
        ("get replicas", 95, DOMAIN_MODEL),
        ("describe workload web", 112, DOMAIN_MODEL),
        ("logs web", 120, DOMAIN_MODEL),
        ("scale web --replicas 2", 106, DOMAIN_MODEL),
        ("apply -f -", 196, {"cloudless.problems", "cloudless.ctl.resources.workload.describe"}),
    ],
)
def test_an_everyday_command_imports_little(ctl: Ctl, command: str, own_modules_max: int, unused: set[str]) -> None:
    # As after a user's first command, the certificate's validity is known and it is not due for renewal.
    contexts.update(ctl.config, lambda known: known.merge(replace(known.get(), not_before_ms=1, expires_at_ms=2**43)))
    ctl.control.add_node("n1")
    assert ctl("apply", "-f", "-", stdin=WORKLOAD.encode()).code == 0
    ctl.control.script.logs["web-00000"] = b"ready\n"
    modules = imported(ctl, RUN, *command.split())
    assert modules & (NEVER | unused) == set()
    own = sorted(name for name in modules if name.startswith("cloudless."))
    assert len(own) <= own_modules_max, " ".join(own)


def test_tables_of_common_types_need_no_domain_model(ctl: Ctl) -> None:
    program = "from cloudless.ctl import resources\nfor word in sys.argv[1:]: resources.find(word)"
    modules = imported(ctl, program, "apps", "buckets", "events", "ingresses", "secrets", "services", "volumes")
    assert "cloudless.ctl.resources.volume.resource" in modules
    assert modules & DOMAIN_MODEL == set()
