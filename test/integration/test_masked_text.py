"""Replicas print a marked secret in every way that they can, and nothing that a viewer or a channel gets has it."""

from __future__ import annotations

import base64
import contextlib
import json
from urllib.parse import quote

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.testing.fabric import BOX, require_containerd, running_fabric
from cloudless.testing.network.receivers import receivers
from cloudless.testing.viewer import all_that_is_readable

pytestmark = [pytest.mark.containerd, pytest.mark.timeout(300)]

SECRET, PASSWORD, IN_URL = "zwaluw/7 &kolibri", "merel-9+pimpelmees", "lijster%2F3wielewaal"
MARKS = ("zwaluw", "kolibri", "merel-9", "pimpelmees", "lijster", "wielewaal")
# Each value as it is, in base64 behind a user's name, and split over lines. The padding moves them across the cuts.
PRINT = (
    'for v in "$FROM_SECRET" "$DB_PASSWORD" "$DATABASE_URL"; do echo "$v"; printf "app:%s" "$v" | base64;'
    ' echo "$v" | sed "s/./&\\n/4"; done; echo "$ENCODED"; echo "$DB_PASSWORD" said'
)
FAIL = ["sh", "-c", f"{PRINT}; exit 1"]
CUT = ["sh", "-c", 'printf "%s%0241d said" "$DB_PASSWORD" 0; exit 1']
ENV = [
    {"name": "FROM_SECRET", "valueFrom": {"secretKeyRef": {"name": "marked", "key": "value"}}},
    {"name": "DB_PASSWORD", "value": PASSWORD},
    {"name": "DATABASE_URL", "value": f"postgres://app:{IN_URL}@db"},
    {"name": "ENCODED", "value": quote(SECRET)},
]
OFTEN = {"period": "1s", "timeout": "5s", "failureThreshold": 1}


def manifest(kind, name, spec):
    return {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def workload(name, spec=None, **fields):
    resources = {"requests": {"cpu": "10m", "memory": "16Mi"}}
    container = {"name": "main", "image": BOX, "command": ["sleep", "600"], "env": ENV, "resources": resources}
    whole = {"containers": [container | fields], "termination": {"gracePeriod": "1s"}}
    return manifest("Workload", name, whole | (spec or {}))


STEP = f'{PRINT}; printf \'{{"error": {{"code": "No", "message": "%s said"}}}}\' "$DB_PASSWORD" > $CLOUDLESS_OUTPUT'
MANIFESTS = [
    {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "marked"}, "stringData": {"value": SECRET}},
    workload("ready", readinessProbe={"exec": {"command": FAIL}, **OFTEN}),
    workload("cut", livenessProbe={"exec": {"command": CUT}, **OFTEN}),
    workload("health", healthCheck={"command": FAIL, "interval": "1s", "retries": 1}),
    workload("hook", postStart=[{"exec": {"command": FAIL}}]),
    workload("crash", command=FAIL),
    workload("start", command=[f"/{PASSWORD}/said"]),
    manifest("Volume", "data", {"size": "32Mi", "snapshots": {"hook": {"command": FAIL}}}),
    workload(
        "db",
        {"volumes": [{"name": "data", "persistent": {"name": "data"}}]},
        volumeMounts=[{"name": "data", "mountPath": "/data"}],
    ),
    manifest(
        "Workflow",
        "flow",
        {"steps": [{"name": "a", "job": workload("a", command=["sh", "-c", f"{STEP}; exit 1"])["spec"]}]},
    ),
]


def leaked(text):
    """The manifest's own lines do not count: a viewer may read a native manifest, and no replica printed them."""
    for written in (*(f'value: "{each["value"]}"' for each in ENV[1:]), f'command: "/{PASSWORD}/said"'):
        text = text.replace(written, "")
    encoded = [base64.b64encode(f"app:{each}".encode()).decode()[8:20] for each in (SECRET, PASSWORD)]
    return [text[max(text.index(each) - 200, 0) :][:300] for each in (*MARKS, *encoded) if each in text]


def test_no_viewer_and_no_channel_gets_a_secret_that_replicas_print(tmp_path):
    require_containerd()
    with contextlib.ExitStack() as stack:
        servers = stack.enter_context(receivers(tmp_path))
        agents, settings = [AgentPlan("n1", 1)], {"notifications-delay": "1s"}
        fabric = stack.enter_context(
            running_fabric(tmp_path, tag="tmask", agents=agents, coordinator_settings=settings)
        )
        build_image(tmp_path / "box.tar", BOX, cmd=["/bin/sh"])
        fabric.ctl("image", "import", str(tmp_path / "box.tar"))
        fabric.ctl("notify", "add", "hook", servers.url("webhook"))
        fabric.ctl("apply", "-f", "-", stdin="\n---\n".join(map(json.dumps, MANIFESTS)))
        fabric.ctl("run", "workflow/flow")
        token = fabric.ctl("auth", "token", "create", "--role", "viewer@default").stdout.strip()

        def quoted(kind, *names):
            texts = [json.dumps(each.get("status")) + each.get("id", "") for each in fabric.get(kind)]
            assert [name for name in names if not any(name in each and "[redacted]" in each for each in texts)] == []
            return True

        patiently = {"poll_s": 1, "retry": (AssertionError,), "timeout_s": 90}
        names = ("ready-", "cut-", "health-", "hook-", "start-")
        fabric.wait_for(lambda: quoted("replicas", *names), what="the replicas' messages", **patiently)
        fabric.ctl("wait", "workload/db", "--for", "available")
        fabric.ctl("volume", "snapshot", "data", check=False)
        fabric.wait_for(lambda: quoted("volumesnapshots", "hook failed"), what="the hook's message", **patiently)
        fabric.wait_for(lambda: "[redacted]" in "".join(servers.texts("webhook")), what="a message", timeout_s=90)
        fabric.wait_for(lambda: "[redacted]" in fabric.ctl("describe", "run/1").stdout, what="the step", timeout_s=90)

        read = all_that_is_readable(fabric, token)
        with_text = {name for name, text in read.items() if "[redacted]" in text}
        assert with_text >= {"ListReplicas", "WatchReplicas", "ListProblems", "ListEvents", "ListVolumeSnapshots"}
        assert with_text & {"ListWorkflowRuns", "ListIncidents", "GetWorkflowRun"}
        assert {name: found for name, text in read.items() if (found := leaked(text))} == {}
        assert leaked(json.dumps([each.json for each in servers.requests("webhook")])) == []
        last_lines = fabric.ctl("describe", "workload", "crash").stdout.partition("Last lines")[2]
        assert "[redacted] said" in last_lines
        assert leaked(last_lines) == []
