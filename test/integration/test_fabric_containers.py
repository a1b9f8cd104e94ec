"""End-to-end tests on a real containerd: enrolment, placement, logs, exec, recovery and removal."""

import contextlib
import io
import json
import os
import re
import subprocess
import sys
import threading
import time
import urllib.request
from pathlib import Path

import psutil
import pytest

from cloudless.agent.cli import owner
from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import BOX, CONTAINER_NODES, WEB
from cloudless.testing.leaks import holding

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-fabric"), pytest.mark.timeout(300)]


@pytest.fixture(scope="module")
def fabric(container_fabric):
    return container_fabric


@pytest.fixture
def apply(fabric, tmp_path):
    """Applies a manifest and removes its workload afterwards, waiting until nothing is left."""
    names = []

    def run(name, *, wait=True, image=BOX, replicas=1, command=None, extra="", container=""):
        command_text = f"command: {json.dumps(command)}" if command else ""
        text = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: {name}, labels: {{app: {name}}}}}
spec:
  replicas: {replicas}
  containers:
    - name: main
      image: {image}
      {command_text}
      {container or "resources: {requests: {cpu: 20m, memory: 16Mi}, limits: {memory: 64Mi}}"}
  termination: {{gracePeriod: 1s}}
  {extra}
"""
        file = tmp_path / f"{name}.yaml"
        file.write_text(text)
        names.append(name)
        fabric.ctl("apply", "-f", str(file), *(["--wait", "--timeout", "60s"] if wait else []))
        return name

    yield run
    for name in names:
        fabric.ctl("delete", "workload", name, "--wait", check=False)


def replicas_of(fabric, name):
    return [r for r in fabric.get("replicas") if r["workload"] == name]


def one_replica(fabric, name):
    (replica,) = replicas_of(fabric, name)
    return replica


def test_three_replicas_serve_pages_and_their_placement_is_explained(fabric, apply):
    apply(
        "web",
        image=WEB,
        replicas=3,
        container="""ports: [{name: http, containerPort: 8080}]
      readinessProbe: {http: {path: /, port: http}, period: 1s}
      livenessProbe: {http: {path: /, port: http}}
      resources: {requests: {cpu: 20m, memory: 16Mi}, limits: {memory: 64Mi}}""",
        extra="placement: {spread: [{topologyKey: zone, maxSkew: 1}]}",
    )
    replicas = replicas_of(fabric, "web")
    assert sorted(r["nodeId"] for r in replicas) == ["n1", "n2", "n3"]
    for replica in replicas:
        assert replica["status"]["phase"] == "Ready"
        with urllib.request.urlopen(f"http://{replica['status']['address']}:8080/", timeout=60) as page:
            assert "hello from a replica" in page.read().decode()
    described = fabric.ctl("describe", "replica", replicas[0]["id"]).stdout
    for word in ("locality", "reliability", "utilization", replicas[0]["nodeId"]):
        assert word.lower() in described.lower(), described


def test_unschedulable_workload_reports_the_reason(fabric, apply):
    apply(
        "huge",
        wait=False,
        container='resources: {requests: {cpu: "500", memory: 16Mi}, limits: {cpu: "500", memory: 16Mi}}',
    )
    fabric.wait_for(lambda: replicas_of(fabric, "huge"), what="a pending replica", timeout_s=60)
    described = fabric.ctl("describe", "workload", "huge").stdout
    assert "Pending" in described
    assert "cpu" in described
    assert "3 nodes" in described or "n1" in described, described


@pytest.mark.parametrize(
    ("name", "context", "reason"),
    [
        ("armoured", "appArmorProfile: {type: Localhost, path: no-such-profile}", "apparmor.no-such-profile is not"),
        ("filtered", "seccompProfile: {type: Localhost, path: none.json}", "seccomp.none.json is not available"),
        ("shelled", "runtimeClassName: firecracker", "no runtime class firecracker: containerd-shim-aws-firecracker"),
    ],
)
def test_workload_requiring_a_missing_feature_is_unschedulable_with_a_reason(fabric, apply, name, context, reason):
    apply(name, wait=False, extra=f"securityContext: {{{context}}}")
    fabric.wait_for(lambda: replicas_of(fabric, name), what="a pending replica", timeout_s=60)
    described = fabric.ctl("describe", "workload", name).stdout
    assert "Pending" in described
    assert reason in described


def test_node_reports_its_features_and_reasons_for_missing_ones(fabric):
    described = fabric.ctl("describe", "node", "n1").stdout
    for name in ("seccomp", "apparmor", "selinux", "runtime-class-runc", "runtime-class-gvisor", "storage-limit"):
        assert name in described
    assert "runsc is not installed" in described


def test_volumes_limits_and_a_strict_filter_from_a_manifest(fabric, apply):
    limits = "resources: {limits: {memory: 64Mi, storage: 16Mi, egress: 5Mbps}}\n"
    apply(
        "kept",
        command=["/bin/sh", "-c", "while :; do sleep 100; done"],
        container=limits + "      volumeMounts: [{name: data, mountPath: /data}]",
        extra="securityContext: {seccompProfile: {type: Strict}}\n"
        "  volumes: [{name: data, ephemeral: {sizeLimit: 8Mi}}]",
    )
    filled = fabric.ctl(
        "exec",
        one_replica(fabric, "kept")["id"],
        "--",
        "dd",
        "if=/dev/zero",
        "of=/data/x",
        "bs=1M",
        "count=9",
        check=False,
    )
    assert filled.returncode != 0
    assert "No space left on device" in filled.stderr


def allow_privileged(fabric, node, allowed):
    """Grants the owner's consent on the device."""
    word = "true" if allowed else "false"
    with contextlib.redirect_stdout(io.StringIO()):
        place = f"--data-dir={fabric.directory / 'agents' / node}"
        assert owner.main([place, "set", "--allow-privileged", word]) == 0


@contextlib.contextmanager
def forwarded(fabric, target, port):
    """The local port that forwards to a replica's port."""
    process = subprocess.Popen(
        [str(Path(sys.executable).parent / "cloudlessctl"), "port-forward", target, f":{port}"],
        env={**os.environ, "CLOUDLESS_CONFIG": str(fabric.context_file)},
        stdout=subprocess.PIPE,
        text=True,
    )
    with process:
        try:
            yield int(re.search(r":(\d+) ->", process.stdout.readline())[1])
        finally:
            process.terminate()


def test_host_access_needs_policy_and_owner_consent(fabric, apply, unused_tcp_port):
    """The default policy rejects the workload. Once allowed, it is pending until an owner consents, and stops when
    consent is withdrawn."""
    port = unused_tcp_port
    wanted = {
        "wait": False,
        "command": ["/bin/sh", "-c", f"cat /proc/1/comm; exec httpd -f -p $CLOUDLESS_ADDRESS:{port} -h /etc"],
        "container": f"ports: [{{containerPort: {port}}}]\n"
        f"      readinessProbe: {{http: {{path: /hostname, port: {port}}}, period: 1s}}",
        "extra": "securityContext: {hostNetwork: true, hostPID: true, privileged: true}",
    }
    with pytest.raises(CloudlessError, match="deny-host-namespaces"):
        apply("host", **wanted)
    fabric.ctl("delete", "policy/deny-host-namespaces", "policy/deny-privileged")
    apply("host", **wanted)

    def replicas(name):
        return fabric.call("WorkloadService", "ListReplicas", pb.ListReplicasRequest(workload=name)).replicas

    def placed():
        return [(r.node_id, r.status.phase == types_pb2.REPLICA_PHASE_READY) for r in replicas("host") if r.node_id]

    fabric.wait_for(lambda: replicas("host"), what="a pending replica", timeout_s=60)
    explained = fabric.ctl("explain", "placement", "host", check=False).stdout
    assert "privileged is not available: not allowed by the device's owner" in explained
    allow_privileged(fabric, "n2", True)
    fabric.wait_for(lambda: placed() == [("n2", True)], what="a replica on the host's network", timeout_s=60)
    (replica,) = replicas("host")
    address = replica.status.address
    with forwarded(fabric, "workload/host", port) as local:
        for url in (f"http://{address}:{port}/hostname", f"http://127.0.0.1:{local}/hostname"):
            with urllib.request.urlopen(url, timeout=60) as page:
                assert page.status == 200
    outside = Path("/proc/1/comm").read_text().strip()
    assert fabric.wait_for(lambda: fabric.ctl("logs", replica.id).stdout, what="its log").splitlines()[0] == outside
    # it uses the host's port exclusively
    other = f"ports: [{{containerPort: 80, hostPort: {port}}}]"
    apply("other", wait=False, container=other, extra="placement: {nodeSelector: {node: n2}}")
    fabric.wait_for(lambda: replicas("other"), what="a pending replica", timeout_s=60)
    assert f"host port {port}/TCP is taken" in fabric.ctl("describe", "workload", "other").stdout
    allow_privileged(fabric, "n2", False)
    fabric.wait_for(lambda: placed() == [], what="the end of the replica", timeout_s=60)


def test_a_rolling_update_behind_a_host_port_on_the_only_node(fabric, apply, unused_tcp_port):
    def version(number):
        page = f"mkdir -p /tmp/www && echo v{number} >/tmp/www/index.html"
        apply(
            "front",
            command=["sh", "-c", f"{page} && exec httpd -f -p 8080 -h /tmp/www"],
            container=f"""ports: [{{name: http, containerPort: 8080, hostPort: {unused_tcp_port}}}]
      readinessProbe: {{http: {{path: /index.html, port: http}}, period: 200ms}}
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}, limits: {{memory: 64Mi}}}}""",
            extra="""placement: {nodeSelector: {node: n1}}
  rollout: {strategy: RollingUpdate, maxSurge: 1, maxUnavailable: 0, minAvailable: 1}""",
        )

    answers, stop = [], threading.Event()

    def ask():
        while not stop.wait(0.02):
            try:
                with urllib.request.urlopen(f"http://127.0.0.1:{unused_tcp_port}/index.html", timeout=60) as page:
                    answers.append(page.read().decode().strip())
            except OSError as error:
                answers.append(repr(error))

    version(1)
    client = threading.Thread(target=ask)
    client.start()
    try:
        fabric.wait_for(lambda: answers, what="the first response")
        version(2)
        fabric.wait_for(lambda: len(replicas_of(fabric, "front")) == 1, what="the end of the old one", timeout_s=60)
        fabric.wait_for(lambda: answers[-1:] == ["v2"], what="the new page", timeout_s=60)
    finally:
        stop.set()
        client.join()
    assert set(answers) == {"v1", "v2"}, sorted(set(answers))
    assert one_replica(fabric, "front")["nodeId"] == "n1"


def test_logs_tail_and_exec_with_stdin_and_exit_code(fabric, apply):
    apply(
        "talker",
        command=["/bin/sh", "-c", "for i in 1 2 3 4 5; do echo line $i; done; sleep 0.3; echo oops >&2; sleep 1000"],
    )
    replica = one_replica(fabric, "talker")["id"]
    fabric.wait_for(lambda: "oops" in fabric.ctl("logs", replica).stdout, what="its last line", timeout_s=60)
    assert fabric.ctl("logs", replica).stdout.splitlines()[:5] == [f"line {i}" for i in range(1, 6)]
    assert fabric.ctl("logs", replica, "--tail", "2").stdout.splitlines() == ["line 5", "oops"]
    assert fabric.ctl("exec", replica, "--", "sh", "-c", "exit 7", check=False).returncode == 7
    echoed = fabric.ctl("exec", "-i", replica, "--", "cat", stdin="through four hops\n")
    assert echoed.stdout == "through four hops\n"
    denied = fabric.ctl(
        "exec", replica, "--", "sh", "-c", "unshare -U true; echo $?; grep NoNewPrivs /proc/self/status"
    )
    assert denied.stdout.splitlines()[0] != "0"
    assert "NoNewPrivs:\t1" in denied.stdout


def test_killed_agent_adopts_running_containers(fabric, apply):
    script = "i=0; while true; do i=$((i+1)); echo tick $i; sleep 0.05; done"
    extra = "placement: {nodeSelector: {node: n2}}\n  disruption: {offlineGrace: 2m}"  # `auto` waits only 1.5 s
    apply("ticker", command=["/bin/sh", "-c", script], extra=extra)
    before = one_replica(fabric, "ticker")
    pid = fabric.ctl("exec", before["id"], "--", "sh", "-c", "cat /proc/1/stat | cut -d' ' -f22").stdout
    fabric.kill("agent-n2")
    fabric.wait_for(
        lambda: fabric.get("nodes", "n2")[0]["node"]["state"] != "Ready", what="n2 to be unreachable", timeout_s=60
    )
    fabric.start_agent(CONTAINER_NODES[1])
    fabric.wait_for(lambda: "n2" in fabric.ready_nodes(), what="n2 to return", timeout_s=60)
    fabric.wait_for(
        lambda: one_replica(fabric, "ticker")["status"]["phase"] == "Ready", what="the replica", timeout_s=60
    )
    after = one_replica(fabric, "ticker")
    assert after["id"] == before["id"]
    assert int(after["status"].get("restartCount", 0)) == 0
    assert fabric.ctl("exec", after["id"], "--", "sh", "-c", "cat /proc/1/stat | cut -d' ' -f22").stdout == pid
    fabric.wait_for(
        lambda: len(fabric.ctl("logs", after["id"]).stdout.splitlines()) > 50, what="fifty lines", timeout_s=60
    )
    lines = fabric.ctl("logs", after["id"]).stdout.splitlines()
    assert lines == [f"tick {i}" for i in range(1, len(lines) + 1)], "the log has a gap"
    assert len(lines) > 50


def test_a_restarted_coordinator_finds_everything_running(fabric, apply):
    apply("steady", command=["/bin/sh", "-c", "sleep 1000"], replicas=2)
    before = {r["id"]: r["status"]["containers"][0]["startedAtMs"] for r in replicas_of(fabric, "steady")}
    fabric.kill("coordinator")
    fabric.start_coordinator()
    fabric.wait_for(lambda: len(fabric.ready_nodes()) == 3, what="three ready nodes", timeout_s=60)
    fabric.wait_for(
        lambda: [r["status"]["phase"] for r in replicas_of(fabric, "steady")] == ["Ready"] * 2,
        what="the same replicas",
        timeout_s=60,
    )
    assert {r["id"]: r["status"]["containers"][0]["startedAtMs"] for r in replicas_of(fabric, "steady")} == before


def test_memory_exceeded_is_reported_as_oomkilled(fabric, apply):
    apply(
        "hungry",
        wait=False,
        command=["/bin/sh", "-c", "sleep 0.3; exec tail -c 200m /dev/zero"],
        container="resources: {requests: {cpu: 20m, memory: 16Mi}, limits: {memory: 24Mi}}",
    )
    fabric.ctl("get", "replicas")

    def killed():
        (replica,) = replicas_of(fabric, "hungry") or [{}]
        containers = replica.get("status", {}).get("containers") or [{}]
        reasons = {containers[0].get("reason"), containers[0].get("lastReason")}
        return "OOMKilled" in reasons and int(containers[0].get("restartCount", 0)) >= 1

    fabric.wait_for(killed, what="OOMKilled with a restart", timeout_s=60)
    assert "OOMKilled" in fabric.ctl("describe", "replica", one_replica(fabric, "hungry")["id"]).stdout


def test_drain_moves_replicas_and_uncordon_reopens_the_node(fabric, apply):
    apply(
        "mover", command=["/bin/sh", "-c", "sleep 1000"], extra="placement: {spread: [{topologyKey: node, maxSkew: 1}]}"
    )
    node = one_replica(fabric, "mover")["nodeId"]
    fabric.ctl("drain", node, "--timeout", "60s")
    try:
        fabric.wait_for(
            lambda: [r["nodeId"] for r in replicas_of(fabric, "mover") if not r.get("stopping")] not in ([], [node]),
            what="the replica elsewhere",
            timeout_s=60,
        )
        assert all(r["nodeId"] != node for r in replicas_of(fabric, "mover") if r["status"]["phase"] == "Ready")
    finally:
        fabric.ctl("uncordon", node)


def test_scale_update_and_delete_leave_nothing(fabric, apply):
    apply("app", command=["/bin/sh", "-c", "sleep 1000"], replicas=2)
    fabric.ctl("scale", "workload/app", "--replicas", "4")
    fabric.wait_for(
        lambda: sum(r["status"]["phase"] == "Ready" for r in replicas_of(fabric, "app")) == 4,
        what="four replicas",
        timeout_s=60,
    )
    old = {r["id"] for r in replicas_of(fabric, "app")}
    apply("app", command=["/bin/sh", "-c", "sleep 2000"], replicas=2)
    fabric.wait_for(
        lambda: {r["id"] for r in replicas_of(fabric, "app")}.isdisjoint(old) and len(replicas_of(fabric, "app")) == 2,
        what="the new generation alone",
        timeout_s=60,
    )
    fabric.ctl("delete", "workload", "app", "--wait")
    assert replicas_of(fabric, "app") == []


def test_manifest_files_and_a_late_secret_are_mounted(fabric, apply):
    """The replica waits for the secret and keeps its initial version. The secret never reaches a disk in plaintext."""
    fabric.ctl(
        "apply",
        "-f",
        "-",
        stdin=f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: files}}
spec:
  volumes: [{{name: conf, config: {{files: {{app.ini: "a = 1;"}}}}}}, {{name: db, secret: {{name: db}}}}]
  containers:
    - name: main
      image: {BOX}
      command: [/bin/sh, -c, "trap 'exit 1' TERM; while :; do sleep 100 & wait $!; done"]
      volumeMounts: [{{name: conf, mountPath: /conf}}, {{name: db, mountPath: /run/db}}]
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}}}
  restartPolicy: {{backoff: {{initial: 500ms, max: 1s}}}}
  termination: {{gracePeriod: 1s}}
""",
    )

    def put(password):
        fabric.ctl("secret", "create", "generic", "db", "--from-file", "password=-", stdin=password)

    def reads():
        (replica,) = (each for each in replicas_of(fabric, "files") if each["status"]["phase"] == "Ready")
        return fabric.ctl("exec", replica["id"], "--", "cat", "/conf/app.ini", "/run/db/password").stdout

    try:
        fabric.wait_for(
            lambda: "SecretMissing" in json.dumps(replicas_of(fabric, "files")), what="why it waits", timeout_s=60
        )
        put("correct-horse-battery")
        fabric.ctl("wait", "workload/files", "--for", "available", "--timeout", "60s")
        assert reads() == "a = 1;correct-horse-battery"
        put("staple")
        assert reads() == "a = 1;correct-horse-battery"
        fabric.ctl("rollout", "restart", "files")
        fabric.ctl("rollout", "status", "files", "--timeout", "60s")
        fabric.wait_for(lambda: len(replicas_of(fabric, "files")) == 1, what="the old replica to go", timeout_s=60)
        assert reads() == "a = 1;staple"
        assert holding(b"correct-horse", fabric.directory, beside="secrets") == []
    finally:
        fabric.ctl("delete", "workload", "files", "--wait", check=False)
        fabric.ctl("delete", "secret", "db", check=False)


@pytest.mark.soak
def test_thousand_workloads_reach_a_steady_state(fabric, tmp_path):
    folder = tmp_path / "many"
    folder.mkdir()
    for i in range(1000):
        (folder / f"w{i:04}.yaml").write_text(
            f"apiVersion: cloudless.dev/v1\nkind: Workload\nmetadata: {{name: w{i:04}, namespace: many}}\n"
            "spec:\n  replicas: 1\n  placement: {nodeSelector: {disk: none-has-this}}\n"
            f"  containers: [{{name: main, image: {BOX}}}]\n"
        )
    started = time.monotonic()
    first = fabric.ctl("apply", "-f", str(folder))
    took = time.monotonic() - started
    assert "1000 created" in first.stdout + first.stderr
    second = fabric.ctl("apply", "-f", str(folder))
    assert "1000 unchanged" in second.stdout + second.stderr
    assert "created" not in second.stdout.replace("0 created", "")
    print(f"1,000 workloads in {took:.1f} s")
    fabric.ctl("delete", "-f", str(folder))
    fabric.wait_for(lambda: not fabric.get("workloads", "-n", "many"), what="all gone", timeout_s=60)


def test_teardown_leaves_no_resources_on_the_host(fabric, apply):
    """After deletion no container's cgroup, network namespace or log of it remains."""
    apply("brief", command=["/bin/sh", "-c", "sleep 1000"])
    replica = one_replica(fabric, "brief")["id"]
    fabric.ctl("delete", "workload", "brief", "--wait")
    found = []
    for root in ("/sys/fs/cgroup", "/run", str(fabric.directory / "agents")):
        for path, folders, files in os.walk(root):
            found += [os.path.join(path, name) for name in (*folders, *files) if replica in name]
    assert found == []


@pytest.mark.soak
def test_containers_share_their_processes_also_after_a_restart(fabric, tmp_path):
    server = "trap 'echo reloaded; exit 1' HUP; echo started; while :; do sleep 0.2; done # the-server"
    containers = [
        {"name": "server", "image": BOX, "command": ["sh", "-c", server]},
        {"name": "reloader", "image": BOX, "command": ["sleep", "100000"]},
    ]
    spec = {"shareProcessNamespace": True, "containers": containers, "termination": {"gracePeriod": "1s"}}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": "pids"}, "spec": spec}
    (file := tmp_path / "pids.json").write_text(json.dumps(manifest))
    try:
        fabric.ctl("apply", "-f", str(file), "--wait")
        replica = one_replica(fabric, "pids")["id"]

        def run(script):
            return fabric.ctl("exec", replica, "-c", "reloader", "--", "sh", "-c", script, check=False).stdout

        first = run("cat /proc/1/cmdline /proc/1/status")
        assert first.startswith("/dev/init\0-P")
        assert "CapBnd:\t0000000000000000" in first
        find = "grep -l 'the-[s]erver' /proc/[0-9]*/cmdline | cut -d/ -f3 | sort -n | head -1"
        before = run(find).strip()
        assert int(before) > 1
        run(f"kill -HUP {before}")
        fabric.wait_for(lambda: run(find).strip() not in ("", before), what="the restarted server", timeout_s=90)
        assert run("cat /proc/1/cmdline").startswith("/dev/init")
        members = _processes_in(run("readlink /proc/self/ns/pid").strip())
        assert members[0].cmdline()[0] == "/dev/init"
    finally:
        fabric.ctl("delete", "workload", "pids", check=False)
    # Not by the namespace's number, which the next container on this machine gets.
    fabric.wait_for(lambda: not any(each.is_running() for each in members), what="the end of process 1", timeout_s=90)


def _processes_in(pid_namespace):
    found = []
    for process in psutil.process_iter():
        with contextlib.suppress(OSError, psutil.NoSuchProcess):
            if str(Path(f"/proc/{process.pid}/ns/pid").readlink()) == pid_namespace:
                found.append((process.create_time(), process.pid, process))
    return [process for *_, process in sorted(found)]
