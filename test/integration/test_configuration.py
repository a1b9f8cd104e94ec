"""Config maps, variables, file volumes and subPaths as a container sees them. One coordinator and one agent as real
processes, with containerd."""

from __future__ import annotations

import base64
import json
import re
from pathlib import Path

import pytest

from cloudless.dev import mounts
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.testing.ctl import items
from cloudless.testing.fabric import BOX, require_containerd, running_fabric
from cloudless.testing.leaks import holding

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("configuration"), pytest.mark.timeout(300)]

AGENT = AgentPlan("n1", 1)
PASSWORD = "zaunkoenig-4711"
SLEEP = "trap exit TERM; sleep 600 & wait"


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    require_containerd()
    directory = tmp_path_factory.mktemp("configuration")
    with running_fabric(directory, tag="tcfg", agents=[AGENT], in_process_ctl=True) as local:
        build_image(directory / "box.tar", BOX, cmd=["/bin/sh"])
        local.ctl("image", "import", str(directory / "box.tar"))
        yield local
    assert not mounts.mounted_below(directory)


def put(fabric, kind, name, **body):
    document = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, **body}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(document))


def run(fabric, name, *, spec=None, **fields):
    container = {"name": "main", "image": BOX, "command": ["sh", "-c", SLEEP], **fields}
    container = {"resources": {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "64Mi"}}} | container
    container = {key: value for key, value in container.items() if value is not None}
    put(fabric, "Workload", name, spec={"containers": [container], "termination": {"gracePeriod": "1s"}} | (spec or {}))


def replica(fabric, workload, pattern='"phase": "Ready"'):
    """The replica of the workload, once its status matches."""

    def found():
        mine = (each for each in items(fabric, "replicas") if each["workload"] == workload)
        return next((each for each in mine if re.search(pattern, json.dumps(each.get("status")))), None)

    return fabric.wait_for(found, what=f"{pattern} in the status of {workload}", timeout_s=90, poll_s=0.2)


def sh(fabric, replica_id, script):
    done = fabric.ctl("exec", replica_id, "--", "sh", "-c", f"exec 2>&1; {script}", check=False)
    return done.stdout.splitlines()


def mount(name, path, **more):
    return {"name": name, "mountPath": path, **more}


def source(name, **reference):
    return {"name": name, "valueFrom": reference}


def field(name, path):
    return source(name, fieldRef={"fieldPath": path})


def test_variables_come_from_every_source_and_secrets_stay_off_the_disk(fabric):
    put(fabric, "ConfigMap", "app.settings", spec={"data": {"MODE": "map", "FORM": "x$(A)y", "log.level": "info"}})
    put(fabric, "Secret", "db.example.com", stringData={"PASSWORD": PASSWORD, "MODE": "secret"})
    env = [
        {"name": "A", "value": "one"},
        {"name": "WORD", "value": "pa$$word $(A) $(LATER) $(FORM)"},
        {"name": "LATER", "value": "two"},
        {"name": "URL", "value": "db://$(PASSWORD)@db"},
        source("ABSENT", secretKeyRef={"name": "nowhere", "key": "k", "optional": True}),
        source("MEMORY", resourceFieldRef={"resource": "limits.memory", "divisor": "1Mi"}),
        field("NAME", "metadata.name"),
        field("IP", "status.podIP"),
        field("NODE", "spec.nodeName"),
        field("TIER", "metadata.labels['tier']"),
    ]
    sources = [
        {"configMapRef": {"name": "app.settings"}},
        {"secretRef": {"name": "db.example.com"}},
        {"configMapRef": {"name": "app.settings"}, "prefix": "OLD_"},
    ]
    run(
        fabric,
        "variables",
        spec={"replicaLabels": {"tier": "back"}},
        substitution="Kubernetes",
        args=["$(LATER)", "--password=$(PASSWORD)"],
        command=["sh", "-c", f'echo "$0 $1" > /dev/shm/arguments; {SLEEP}'],
        env=env,
        envFrom=sources,
        readinessProbe={"exec": {"command": ["sh", "-c", "test -s /dev/shm/arguments -a $(A) = one"]}, "period": "1s"},
    )
    found = replica(fabric, "variables")
    lines = sh(fabric, found["id"], r"cat /dev/shm/arguments; tr '\0' '\n' < /proc/1/environ")
    assert lines[0] == f"two --password={PASSWORD}"
    given = dict(line.split("=", 1) for line in lines[1:])
    expected = {
        "MODE": "secret", "OLD_MODE": "map", "FORM": "x$(A)y", "log.level": "info", "PASSWORD": PASSWORD,
        "WORD": "pa$word one $(LATER) x$(A)y", "URL": f"db://{PASSWORD}@db", "ABSENT": None, "MEMORY": "64",
        "NAME": found["id"], "IP": found["status"]["address"], "NODE": "n1", "TIER": "back",
    }  # fmt: skip
    assert {name: given.get(name) for name in expected} == expected
    stored = holding(PASSWORD.encode(), fabric.directory, beside="rootfs")
    assert stored
    assert [path for path in stored if "variables" not in path.relative_to(fabric.directory).parts] == []
    fabric.ctl("delete", "workload", "variables")


def test_container_waits_for_missing_configuration_and_names_it(fabric):
    put(fabric, "Secret", "zero", data={"KEY": base64.b64encode(PASSWORD.encode() + b"\0").decode()})
    run(fabric, "zero", envFrom=[{"secretRef": {"name": "zero"}}])
    run(fabric, "late", env=[source("A", configMapKeyRef={"name": "late", "key": "a"})])
    assert PASSWORD not in json.dumps(replica(fabric, "zero", "variable KEY contains a zero byte"))
    waiting = replica(fabric, "late", "ConfigMapMissing.*config map default/late does not exist")
    fabric.ctl("configmap", "create", "late", "--from-literal", "b=1")
    replica(fabric, "late", "config map default/late has no key a")
    fabric.ctl("configmap", "create", "late", "--from-literal", "a=1=2")
    assert replica(fabric, "late")["id"] == waiting["id"]
    assert sh(fabric, waiting["id"], "echo $A") == ["1=2"]
    fabric.ctl("delete", "workload", "zero", "late")


def test_files_have_their_modes_and_follow_changes_without_a_restart(fabric, tmp_path):
    for name, data in {"hello": b"#!/bin/sh\necho hello\n", "app.conf": b"old\n", "logo": b"\xff\x00"}.items():
        (tmp_path / name).write_bytes(data)
    fabric.ctl("configmap", "create", "files", "--from-file", str(tmp_path))
    put(fabric, "Secret", "key", stringData={"id": "private\n", "other": "unused"})
    projected = {
        "configMaps": [{"name": "files", "items": [{"key": "app.conf", "path": "conf.d/my app.conf"}]}],
        "secrets": [{"name": "key", "items": [{"key": "id", "path": "ssh/id", "mode": "0400"}]}],
        "downward": [{"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}],
    }
    volumes = [
        {"name": "files", "configMap": {"name": "files", "defaultMode": "0755"}},
        {"name": "all", "projected": projected},
        {"name": "none", "configMap": {"name": "nowhere", "optional": True}},
        {"name": "scratch", "ephemeral": {"memory": True, "sizeLimit": "2Mi"}},
    ]
    mounted = [
        mount("files", "/tools/"),
        mount("files", "/etc/hosts", subPath="app.conf"),
        mount("all", "/run"),
        mount("scratch", "/run/conf.d/cache"),
        mount("scratch", "/dev/shm"),
        mount("none", "/etc"),
    ]
    context = {"runAsUser": 1000, "fsGroup": 2000}
    run(fabric, "files", spec={"volumes": volumes, "securityContext": context}, volumeMounts=mounted)
    one = replica(fabric, "files")["id"]
    script = """/tools/hello; cat /run/ssh/id /etc/hosts; stat -Lc '%a %g' /run/ssh/id; ls /run/ssh
        od -An -tx1 /tools/logo; echo kept > /dev/shm/x; cat /run/conf.d/cache/x; touch /tools/x
        head -c 3000000 /dev/zero > /dev/shm/y"""
    assert sh(fabric, one, script) == [
        *("hello", "private", "old", "440 2000", "id", " ff 00", "kept"),
        "touch: /tools/x: Read-only file system",
        "head: standard output: I/O error",
    ]

    fabric.ctl("configmap", "create", "files", "--from-literal", "app.conf=new\n", "--replace")
    fabric.ctl("configmap", "create", "nowhere", "--from-literal", "motd=here\n")
    fabric.ctl("label", "workload", "files", "color=blue")
    script = "ls /tools; cat /tools/app.conf /run/conf.d/my* /etc/motd /etc/hosts /run/conf.d/cache/x /run/labels"
    expected = ["app.conf", "new", "new", "here", "old", "kept", 'color="blue"']
    fabric.wait_for(lambda: sh(fabric, one, script) == expected, what="the new files", timeout_s=60, poll_s=0.3)
    assert not replica(fabric, "files")["status"].get("restarts")
    described = fabric.ctl("describe", "workload", "files").stdout
    assert "/etc/hosts from files/app.conf" in described
    assert "config map files, secret key, downward API" in described
    assert re.search(r"app.conf +4 bytes +new\\n", fabric.ctl("configmap", "describe", "files").stdout)
    fabric.ctl("delete", "workload", "files")


def test_a_sub_path_is_created_and_never_follows_a_link(fabric, tmp_path):
    (tmp_path / "of-the-node").touch()
    mounted = [mount("data", "/whole"), mount("data", "/own", subPathExpr="logs/$(NAME)")]
    script = f"""echo hello > /own/file; until [ -e /whole/swap ]; do sleep 0.2; done
        mv /whole/logs /whole/moved; ln -s {tmp_path} /whole/logs"""
    spec = {"volumes": [{"name": "data", "ephemeral": {"mode": "0773"}}], "securityContext": {"runAsUser": 1000}}
    run(
        fabric,
        "sub",
        spec=spec,
        env=[field("NAME", "metadata.name")],
        volumeMounts=mounted,
        command=["sh", "-c", script],
    )
    one = replica(fabric, "sub")["id"]
    script = "until [ -s /own/file ]; do sleep 0.1; done; cat /whole/logs/$NAME/file; stat -c %a /whole /own"
    assert sh(fabric, one, script) == ["hello", "773", "773"]
    sh(fabric, one, "touch /whole/swap")
    replica(fabric, "sub", "BadSubPath.*'logs' is a symbolic link")
    assert [path.name for path in tmp_path.iterdir()] == ["of-the-node"]
    assert not [point for point in mounts.mounted_below(fabric.directory) if "subpaths" in Path(point).parts]
    fabric.ctl("delete", "workload", "sub")


def test_a_process_gets_config_maps_and_substitution(fabric):
    put(fabric, "ConfigMap", "process", spec={"data": {"GREETING": "hello"}})
    fields = {"image": None, "command": None, "process": ["/bin/sh", "-c", f"echo $(GREETING) $$NODE; {SLEEP}"]}
    sources = [{"configMapRef": {"name": "process"}}]
    run(fabric, "process", substitution="Kubernetes", env=[field("NODE", "spec.nodeName")], envFrom=sources, **fields)
    one = replica(fabric, "process")["id"]
    fabric.wait_for(lambda: fabric.ctl("logs", one).stdout == "hello n1\n", what="its output", timeout_s=60)
    fabric.ctl("delete", "workload", "process")


@pytest.mark.soak
def test_a_restarted_agent_starts_a_container_with_a_large_config_map_and_no_coordinator(fabric):
    put(fabric, "ConfigMap", "large", spec={"data": {"blob": "x" * 1_000_000, "word": "first"}})
    volumes = [{"name": "large", "configMap": {"name": "large"}}, {"name": "flags", "ephemeral": {}}]
    script = 'echo "$WORD $(wc -c < /large/blob)"; until rm /flags/stop 2> /dev/null; do sleep 0.2; done'
    run(
        fabric,
        "alone",
        spec={"volumes": volumes},
        command=["sh", "-c", script],
        env=[source("WORD", configMapKeyRef={"name": "large", "key": "word"})],
        volumeMounts=[mount("large", "/large"), mount("flags", "/flags")],
    )
    one = replica(fabric, "alone")["id"]
    put(fabric, "ConfigMap", "large", spec={"data": {"blob": "y" * 999_999, "word": "second"}})
    fabric.wait_for(lambda: sh(fabric, one, "cat /large/word") == ["second"], what="the change", timeout_s=60)
    [own] = fabric.directory.glob(f"**/volumes/{one}")
    [log] = fabric.directory.glob(f"**/logs/{one}/main.log")
    fabric.stop_coordinator()
    fabric.kill("agent-n1")
    try:
        (own / "volumes" / "flags" / "stop").touch()
        fabric.start_agent(AGENT)
        fabric.wait_for(lambda: "second 999999" in log.read_text(), what="the second start", timeout_s=90)
        assert "first 1000000" in log.read_text()
    finally:
        fabric.start_coordinator()
