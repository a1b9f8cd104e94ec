"""A container gets exactly a secret's bytes or a refusal, and a canary secret is in nothing that the fabric reports or
stores. One coordinator and one agent as real processes, with containerd."""

from __future__ import annotations

import base64
import hashlib
import itertools
import json
import re
from pathlib import Path

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.testing.ctl import here, items
from cloudless.testing.fabric import BOX, require_containerd, running_fabric
from cloudless.testing.fixtures.collector import running_collector
from cloudless.testing.leaks import holding

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("secret-canary"), pytest.mark.timeout(300)]

# Every part of every value has the mark, so that a scan also finds parts.
MARK = b"kanarie"
VALUES = {
    "plain": b"kanarie-4711",
    "lines": ' kanarie-a\r\n"kanarie-b\\n" $(PLAIN) \u0436\U0001f511\x1b kanarie-c\n\n'.encode(),
    "zero": b"kanarie-d\0kanarie-e",
    "binary": b"kanarie-f\xff\xfekanarie-g",
    "large": b"kanarie-h\x01" * 6000,
}
SNAPSHOT_ENTRIES = 20
AGENT = AgentPlan("n1", 1, settings={"log-level": "debug"})
LEAK = 'printf "%s|%s|" "$PLAIN" "$LINES"; cat /s/zero /s/binary; exit 1'


@pytest.fixture(scope="module")
def collector():
    with running_collector() as running:
        yield running


@pytest.fixture(scope="module")
def fabric(tmp_path_factory, collector):
    require_containerd()
    directory = tmp_path_factory.mktemp("canary")
    settings = {"log-level": "debug", "store-snapshot-entries": str(SNAPSHOT_ENTRIES)}
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("CLOUDLESS_TRACING_OTLP_ENDPOINT", collector.endpoint)
        patch.setenv("CLOUDLESS_TRACING_SPANS_PER_S", "0")
        with running_fabric(directory, tag="tcnry", agents=[AGENT], coordinator_settings=settings) as local:
            build_image(directory / "box.tar", BOX, cmd=["/bin/sh"])
            local.ctl("image", "import", str(directory / "box.tar"))
            put_secret(local, "canary", VALUES)
            yield local


def put_secret(fabric, name, values):
    data = {key: base64.b64encode(value).decode() for key, value in values.items()}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "data": data}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(secret))


def variable(key, *, name="", secret="canary"):
    return {"name": name or key.upper(), "valueFrom": {"secretKeyRef": {"name": secret, "key": key}}}


def apply(fabric, name, env, *, spec=None, **fields):
    container = {
        "name": "main",
        "image": BOX,
        "command": ["sleep", "600"],
        "env": env,
        "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
        "volumeMounts": [{"name": "s", "mountPath": "/s"}],
        **fields,
    }
    whole = {
        "containers": [{key: value for key, value in container.items() if value is not None}],
        "volumes": [{"name": "s", "secret": {"name": "canary"}}],
        "termination": {"gracePeriod": "1s"},
        **(spec or {}),
    }
    workload = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": name}, "spec": whole}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(workload))


def replica_with(fabric, workload, pattern):
    """The replica of the workload, once its status matches."""

    def found():
        replicas = items(fabric, "replicas")
        assert MARK.decode() not in json.dumps(replicas)
        mine = (each for each in replicas if each["workload"] == workload)
        return next((each for each in mine if re.search(pattern, json.dumps(each.get("status")))), None)

    return fabric.wait_for(found, what=f"{pattern} in the status of {workload}", timeout_s=60, poll_s=0.2)


def assert_no_canary(fabric):
    for command in (("get", "replicas"), ("get", "workloads"), ("events",)):
        assert MARK.decode() not in fabric.ctl(*command, "-o", "json").stdout
    # The agent's tmpfs mounts are the one place for the values.
    found = holding(MARK, fabric.directory)
    assert [
        path for path in found if not {"secrets", "variables"} & set(path.relative_to(fabric.directory).parts)
    ] == []


def test_a_secret_that_cannot_be_a_variable_is_refused_by_name_until_it_is_corrected(fabric):
    put_secret(fabric, "late", {"binary": VALUES["binary"]})
    apply(fabric, "zero", [variable("zero")])
    apply(fabric, "binary", [variable("binary", secret="late")])
    replica_with(fabric, "zero", "variable ZERO contains a zero byte")
    waiting = replica_with(fabric, "binary", "variable BINARY is not valid UTF-8")
    put_secret(fabric, "late", {"binary": VALUES["plain"]})
    assert replica_with(fabric, "binary", '"phase": "Ready"')["id"] == waiting["id"]
    assert_no_canary(fabric)


def test_the_program_its_probes_and_execs_get_exactly_the_bytes(fabric):
    given = {"LINES": VALUES["lines"], "LARGE": VALUES["large"], "TWICE": VALUES["large"] * 2, "HOME": VALUES["plain"]}
    expected = hashlib.sha256(b"".join(given.values()) + VALUES["zero"] + VALUES["binary"]).hexdigest()
    digest = '{ printf %s "$LINES" "$LARGE" "$TWICE" "$HOME"; cat /s/zero /s/binary; } | sha256sum'
    env = [variable("lines"), variable("large"), {"name": "TWICE", "value": "$(LARGE)$(LARGE)"}]
    name = "exact"
    apply(
        fabric,
        name,
        [*env, variable("plain", name="HOME")],
        command=["sh", "-c", f"{digest}; exec sleep 600"],
        readinessProbe={"exec": {"command": ["sh", "-c", f"{digest} | grep {expected}"]}, "period": "1s"},
    )
    replica = replica_with(fabric, name, '"phase": "Ready"')["id"]
    fabric.wait_for(lambda: expected in fabric.ctl("logs", replica).stdout, what="the digest in its log")
    assert expected in fabric.ctl("exec", replica, "--", "sh", "-c", digest).stdout
    fabric.ctl("delete", "workload", name)


@pytest.mark.soak
def test_expansion_is_refused_without_growing_the_agent(fabric):
    pid = fabric.pid("agent-n1")

    def peak_bytes():
        return int(re.search(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) * 1024

    before = peak_bytes()
    never = {"restartPolicy": {"policy": "Never"}}
    apply(fabric, "bomb", [variable("large"), {"name": "BOMB", "value": "$(LARGE)" * 2000}], spec=never)
    # Processes and modules have no secrets; the longest value that they can refer to is the proxy's address.
    process = {"image": None, "command": None, "volumeMounts": None, "process": ["/bin/true"]}
    env = [{"name": "BOMB", "value": "$(CLOUDLESS_PROXY)" * 7000}]
    apply(fabric, "process-bomb", env, spec={**never, "volumes": []}, **process)
    for name in ("bomb", "process-bomb"):
        replica_with(fabric, name, "variable BOMB exceeds the limit of 128 KiB")
        fabric.ctl("delete", "workload", name)
    assert peak_bytes() - before < 30 * 2**20


@pytest.mark.soak
def test_output_of_probes_and_hooks_is_redacted_also_after_adoption(fabric, collector):
    leak = {"exec": {"command": ["sh", "-c", f"cat /dev/shm/note; {LEAK}"]}}
    cut = {"exec": {"command": ["sh", "-c", 'printf %s "$LARGE"; exit 3']}}
    env = [variable("plain"), variable("lines"), variable("large")]
    hook = {"termination": {"gracePeriod": "3s", "preStop": leak}}
    program = ["sh", "-c", "trap exit TERM; sleep 600 & wait"]
    apply(fabric, "leak", env, spec=hook, command=program, readinessProbe={**leak, "period": "1s", "timeout": "5s"})
    apply(fabric, "cut", env, livenessProbe={**cut, "period": "1s", "timeout": "5s", "failureThreshold": 1})
    replica = replica_with(fabric, "leak", r"exit code 1: .*\[redacted\]")["id"]
    replica_with(fabric, "cut", r"exit code 3: .*\[redacted\]")

    fabric.kill("agent-n1")
    fabric.start_agent(AGENT)
    write_note = ("exec", replica, "--", "sh", "-c", "echo adopted: > /dev/shm/note")
    fabric.wait_for(lambda: fabric.ctl(*write_note, check=False).returncode == 0, what="the agent", timeout_s=60)
    assert replica_with(fabric, "leak", r"adopted: +\[redacted\]")["id"] == replica
    # The scan must read the files in which the coordinator stores these messages. Only writes cause a snapshot.
    writes = itertools.count()

    def is_stored():
        for number in itertools.islice(writes, SNAPSHOT_ENTRIES):
            here(fabric, "label", "node", "n1", f"write={number}")
        return {path.parent.name for path in holding(b"[redacted]", fabric.coordinator_data())} >= {"wal", "snapshots"}

    fabric.wait_for(is_stored, what="the message in the log and in a snapshot")
    assert_no_canary(fabric)

    fabric.ctl("delete", "workload", "leak", "--wait")
    lines = fabric.log_file("agent-n1").read_text().splitlines()
    assert any("container.pre_stop" in line and "[redacted]" in line for line in lines)
    assert_no_canary(fabric)
    fabric.wait_for(lambda: collector.named("container.start"), what="the agent's spans", timeout_s=60)
    assert MARK.decode() not in repr(collector.spans)
