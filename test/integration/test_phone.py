"""A node without root and without user namespaces, on a real fabric: images under proot, and plain processes."""

import json
import socket
import subprocess
import urllib.error
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.images.layered_image import Member, directory, write_image
from cloudless.testing.network.ingress_node import require_haproxy
from cloudless.testing.phones import Phone, phone
from cloudless.testing.waiting import until
from cloudless.workflow.engine.model import builtin

pytestmark = pytest.mark.xdist_group("phone")

IMAGE = "cloudless.local/phone:1"
UNSANDBOXED = {"allowUnsandboxed": True}
SMALL = {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"memory": "512Mi"}}
SERVER = AgentPlan("server", 1, labels={INGRESS_LABEL: "true"})


@pytest.fixture(scope="module")
def device(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Phone]:
    require_containerd()
    require_haproxy()
    home = tmp_path_factory.mktemp("phone")
    with running_fabric(home, tag="clphone", agents=(SERVER,), in_process_ctl=True) as fabric, phone(fabric) as found:
        layer = [
            Member("etc/passwd", "root:x:0:0::/root:/bin/sh\napp:x:999:998::/home/app:/bin/sh\n"),
            directory("srv", mode=0o555),
            Member("srv/index.html", "a page from the phone\n"),
        ]
        config = {"Entrypoint": ["/bin/sh", "-c"], "Env": ["OF_IMAGE=yes"], "User": "app", "WorkingDir": "/srv"}
        fabric.ctl("image", "import", str(write_image(home / "image.tar", IMAGE, layer, config=config)))
        try:
            yield found
        finally:
            print(fabric.log_file("agent-phone").read_text()[-3000:])


@pytest.fixture
def fabric(device: Phone) -> LocalFabric:
    return device.fabric


def apply(fabric: LocalFabric, kind: str, name: str, spec: dict, *, namespace: str = "default") -> str:
    metadata = {"name": name, "namespace": namespace}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": metadata, "spec": spec}
    done = fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest))
    return done.stdout + done.stderr


def workload(container: dict, *, node: str = "phone", job: bool = False, **spec: object) -> dict:
    once = {"type": "job", "completion": {"completions": 1}, "restartPolicy": {"policy": "Never"}} if job else {}
    return {
        **once,
        "placement": {"nodeSelector": {"node": node}},
        "containers": [{"name": "main", "resources": SMALL, **container}],
        **spec,
    }


def shell(script: str, **more: object) -> dict:
    return {"image": IMAGE, "args": [script], **more}


def status_of(fabric: LocalFabric, name: str, *phases: str, namespace: str = "default") -> dict:
    def statuses() -> list[dict]:
        return [each.get("status", {}) for each in fabric.get("replicas", "-n", namespace) if each["workload"] == name]

    found = until(statuses, lambda found: any(each.get("phase") in phases for each in found))
    return next(each for each in found if each.get("phase") in phases)


def output(fabric: LocalFabric, name: str, spec: dict) -> list[str]:
    apply(fabric, "Workload", name, spec)
    status = status_of(fabric, name, "Succeeded", "Failed")
    lines = fabric.ctl("logs", name, check=False).stdout.splitlines()
    assert status["phase"] == "Succeeded", (status, lines)
    return lines


def test_an_image_runs_with_its_config_volumes_and_secrets(device, fabric):
    fabric.ctl("configmap", "create", "site", "--from-literal", "colour=green")
    fabric.ctl("secret", "create", "generic", "db", "--from-file", "password=-", stdin="hunter-two")
    script = f"""
        echo $(id -u):$(id -g) $PWD $HOME $OF_IMAGE $CLOUDLESS_NODE $CLOUDLESS_WORKLOAD
        echo $(cat /etc/site/colour) $(cat /run/db/password | tr a-z A-Z) $(echo $PASSWORD | tr a-z A-Z)
        echo changed >index.html && echo kept >/scratch/file && cat /scratch/file >/dev/stdout
        (echo red >/etc/site/colour) 2>/dev/null || echo read-only
        ls /proc/self/root{device.data}/identity /proc/1/root/{device.data} >/dev/null 2>&1 || echo hidden
        sleep 600 &
    """
    container = shell(
        script,
        env=[{"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}}],
        volumeMounts=[
            {"name": "site", "mountPath": "/etc/site"},
            {"name": "db", "mountPath": "/run/db"},
            {"name": "scratch", "mountPath": "/scratch"},
        ],
    )
    volumes = [
        {"name": "site", "configMap": {"name": "site"}},
        {"name": "db", "secret": {"name": "db"}},
        {"name": "scratch", "ephemeral": {}},
    ]
    assert output(fabric, "first", workload(container, job=True, securityContext=UNSANDBOXED, volumes=volumes)) == [
        "999:998 /srv /home/app yes phone first",
        "green HUNTER-TWO HUNTER-TWO",
        "kept",
        "read-only",
        "hidden",
    ]
    second = workload(shell("cat index.html"), job=True, securityContext=UNSANDBOXED)
    assert output(fabric, "second", second) == ["a page from the phone"]
    files = (each for each in device.data.rglob("*") if each.is_file() and not each.is_symlink())
    assert [each for each in files if b"hunter-two" in each.read_bytes()] == []


def test_data_in_a_volume_of_the_image_is_not_erased_unasked(fabric, tmp_path):
    config = {"Entrypoint": ["/bin/sh", "-c"], "Volumes": {"/data": {}}}
    archive = write_image(tmp_path / "db.tar", "cloudless.local/db:1", [Member("data/seed", "1")], config=config)
    fabric.ctl("image", "import", str(archive), "--node", "phone")
    container = shell("exec sleep 3600", image="cloudless.local/db:1")
    apply(fabric, "Workload", "db", workload(container, securityContext=UNSANDBOXED))
    status_of(fabric, "db", "Ready")
    run_in(fabric, "db", "cp /data/seed /data/rows")
    for command in ("rollout restart workload/db", "delete workload db"):
        assert "/data" in fabric.ctl(*command.split(), check=False).stderr
    assert run_in(fabric, "db", "cat /data/rows") == "1"
    fabric.ctl("delete", "workload", "db", "--erase-data")


def test_a_killed_program_does_not_count_as_a_success(fabric):
    apply(fabric, "Workload", "killed", workload(shell("/bin/true; kill -9 $$"), job=True, securityContext=UNSANDBOXED))
    assert status_of(fabric, "killed", "Succeeded", "Failed")["containers"][0]["exitCode"] == 137
    fabric.ctl("delete", "workload", "killed")


PARALLEL = """
import concurrent.futures, ctypes, multiprocessing, os, socket, subprocess, sys
from multiprocessing import shared_memory
for method in ("fork", "spawn", "forkserver"):
    with concurrent.futures.ProcessPoolExecutor(2, multiprocessing.get_context(method)) as pool:
        print(method, sum(pool.map(abs, [-1, -2])))
with multiprocessing.Manager() as manager:
    print("manager", manager.list([1])[0])
memory = shared_memory.SharedMemory(create=True, size=8)
print("shared", shared_memory.SharedMemory(memory.name).size, os.path.exists("/dev/shm/" + memory.name))
memory.unlink()
print("tmpfile", ctypes.CDLL(None).tmpfile() != 0, flush=True)
open("Makefile", "w").write("all: a b\\na b:\\n\\t@grep -c ^Pid /proc/self/status | cat >$@\\n")
subprocess.run("make -j2 && cat a b >/dev/stderr && mktemp >/dev/null", shell=True, check=True)
for attempt in (lambda: socket.socket(socket.AF_UNIX).connect(sys.argv[1]), lambda: os.listdir("/dev/shm")):
    try:
        attempt()
    except PermissionError:
        print("denied")
print(open(os.environ["CLOUDLESS_VOLUMES_DIR"] + "/etc/site/size").read(), os.environ["CLOUDLESS_NODE"])
open(os.environ["CLOUDLESS_VOLUMES_DIR"] + "/scratch/file", "w")
"""


def test_a_process_uses_several_processes_and_volumes(device, fabric):

    fabric.ctl("configmap", "create", "sizes", "--from-literal", "size=large")
    with socket.socket(socket.AF_UNIX) as session_bus:
        session_bus.bind(path := str(device.home / "bus"))
        session_bus.listen()
        (device.home / "bus").chmod(0o777)
        container = {
            "process": ["/usr/bin/python3", "-c", PARALLEL, path],
            "volumeMounts": [{"name": "site", "mountPath": "/etc/site"}, {"name": "scratch", "mountPath": "/scratch"}],
        }
        volumes = [{"name": "site", "configMap": {"name": "sizes"}}, {"name": "scratch", "ephemeral": {}}]
        assert output(fabric, "parallel", workload(container, job=True, volumes=volumes)) == [
            *("fork 3", "spawn 3", "forkserver 3", "manager 1", "shared 8 False", "tmpfile True", "1", "1"),
            *("denied", "denied", "large phone"),
        ]


@pytest.mark.parametrize(
    ("node", "root"), [("server", "$CLOUDLESS_VOLUMES_DIR"), ("phone", "")], ids=["a root agent's process", "proot"]
)
def test_a_mounted_config_map_follows_its_changes(fabric, node, root):
    def put(value: str) -> None:
        metadata = {"name": f"live-{node}"}
        manifest = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"word": value}}
        fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest))

    put("before")
    script = f"cp {root}/site/word {root}/scratch/first; echo started >/dev/stderr; exec sleep 3600"
    container = {"process": ["/bin/sh", "-c", script]} if root else shell(script)
    container["volumeMounts"] = [{"name": name, "mountPath": f"/{name}"} for name in ("site", "scratch")]
    volumes = [{"name": "site", "configMap": {"name": f"live-{node}"}}, {"name": "scratch", "ephemeral": {}}]
    apply(
        fabric, "Workload", f"live-{node}", workload(container, node=node, volumes=volumes, securityContext=UNSANDBOXED)
    )
    until(lambda: fabric.ctl("logs", f"live-{node}", check=False).stdout, "started\n".__eq__)
    put("after")
    until(lambda: run_in(fabric, f"live-{node}", f"cat {root}/scratch/first {root}/site/word"), "beforeafter".__eq__)
    fabric.ctl("delete", "workload", f"live-{node}")


def page(fabric: LocalFabric, host: str) -> str:
    """The body through the ingress, or the status of an error."""
    [address] = until(lambda: fabric.get("ingress")[0]["status"].get("addresses"))
    request = urllib.request.Request(f"http://{address}/", headers={"Host": host})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as response:
            return response.read().decode().strip()
    except urllib.error.HTTPError as error:
        return str(error.code)


def run_in(fabric: LocalFabric, name: str, script: str, *, namespace: str = "default") -> str:
    return fabric.ctl(
        "exec", "-n", namespace, f"workload/{name}", "--", "/bin/sh", "-c", script, check=False
    ).stdout.strip()


@pytest.fixture(scope="module")
def site(device: Phone) -> None:
    """Two replicas of an image that listens on port 80 of all addresses, and a process, each behind a service."""
    fabric, probe = device.fabric, {"http": {"path": "/", "port": "80"}, "period": "500ms"}
    web = shell("exec httpd -f -p 80 -h /srv", ports=[{"containerPort": 80}], readinessProbe=probe)
    apply(fabric, "Workload", "web", workload(web, replicas=2, securityContext=UNSANDBOXED))
    serve = "echo a process >index.html; exec busybox httpd -f -p $CLOUDLESS_ADDRESS:18080"
    plain = {"process": ["/bin/sh", "-c", serve], "ports": [{"containerPort": 18080}]}
    apply(fabric, "Workload", "plain", workload(plain, replicaLabels={"app": "plain"}))
    for name, target in (("web", "80"), ("plain", "18080")):
        ports = [{"port": 80, "targetPort": target, **({"nodePort": 30080} if name == "web" else {})}]
        apply(fabric, "Service", name, {"workload": name, "ports": ports})
    rules = [{"host": f"{name}.test", "service": name, "port": "80"} for name in ("web", "plain")]
    apply(fabric, "Ingress", "site", {"rules": rules})
    for namespace in ("default", "other"):
        client = workload(
            shell("exec sleep 3600", stopSignal="SIGKILL"), node="server", replicaLabels={"app": "client"}
        )
        apply(fabric, "Workload", "client", client, namespace=namespace)
    for namespace in ("default", "other"):
        status_of(fabric, "client", "Ready", namespace=namespace)
    until(lambda: [len(each["status"]["endpoints"]) for each in fabric.get("services")], [1, 2].__eq__)


def test_images_and_processes_serve_through_the_ingress_and_by_name(device, fabric, site):
    until(lambda: page(fabric, "web.test"), "a page from the phone".__eq__)
    until(lambda: page(fabric, "plain.test"), "a process".__eq__)
    until(lambda: run_in(fabric, "client", "wget -qO- web plain"), "a page from the phone\na process".__eq__)
    assert run_in(fabric, "client", "wget -qO- web.default.svc.cloudless || echo no", namespace="other") == "no"
    through_node_port = "wget -qO- $(ip route | awk '/default/ {print $3}'):30080"
    assert run_in(fabric, "client", through_node_port, namespace="other") == "a page from the phone"
    assert run_in(fabric, "web", "wget -qO- 127.0.0.1") == "a page from the phone"
    by_proxy = {
        "process": ["/usr/bin/curl", "-s", "web"],
        "env": [{"name": "http_proxy", "value": "$(CLOUDLESS_PROXY)"}],
    }
    assert output(fabric, "by-proxy", workload(by_proxy, job=True)) == ["a page from the phone"]

    listeners = subprocess.run(["ss", "-Hltne"], capture_output=True, text=True, check=True).stdout.splitlines()
    addresses = [line.split()[3] for line in listeners if f"uid:{device.uid} " in line]
    assert len([each for each in addresses if each.endswith(":61080")]) == 2
    assert [each for each in addresses if not each.removeprefix("[::ffff:").startswith("127.")] == []


def test_network_policies_and_readiness_hold_for_relayed_endpoints(fabric, site):
    until(lambda: page(fabric, "plain.test"), "a process".__eq__)
    only_client = {"allow": [{"peers": [{"replicas": {"matchLabels": {"app": "client"}}}]}]}
    selector = {"matchLabels": {"app": "plain"}}
    apply(fabric, "NetworkPolicy", "closed", {"selector": selector, "ingress": only_client})
    until(lambda: page(fabric, "plain.test"), str.isdigit)
    assert "a network policy closes the port of service plain" in fabric.ctl("describe", "ingress", "site").stdout
    assert run_in(fabric, "client", "wget -qO- plain") == "a process"
    apply(fabric, "NetworkPolicy", "closed", {"selector": selector, "ingress": {"allow": []}})
    assert run_in(fabric, "client", "wget -qO- plain || echo no") == "no"
    fabric.ctl("delete", "networkpolicy", "closed")

    run_in(fabric, "web", "rm /srv/index.html")
    until(lambda: [len(each["status"]["endpoints"]) for each in fabric.get("services")], [1, 1].__eq__)
    until(lambda: {page(fabric, "web.test") for _ in range(4)}, {"a page from the phone"}.__eq__)


def test_a_service_that_cannot_reach_a_process_says_so(fabric, site):
    said = apply(fabric, "Service", "wrong", {"workload": "plain", "ports": [{"port": 22}]})
    try:
        assert "does not declare the target port 22" in said
        assert "does not declare the target port 22" in fabric.ctl("describe", "service", "wrong").stdout
    finally:
        fabric.ctl("delete", "service", "wrong")


def test_a_job_step_reads_its_input_and_writes_its_output(fabric, tmp_path):
    job = workload(shell('echo "{\\"got\\": $(cat $CLOUDLESS_INPUT)}" >$CLOUDLESS_OUTPUT'), securityContext=UNSANDBOXED)
    apply(fabric, "Workflow", "steps", {"steps": [{"name": "first", "job": job, "input": {"n": 7}}]})
    done = fabric.ctl("run", "workflow/steps", "--wait", "-o", "json", check=False)
    assert '"got":{"n":7}' in "".join(done.stdout.split()), done.stdout + done.stderr


@pytest.mark.soak
def test_a_builtin_image_runs_and_starts_programs(fabric):
    script = """if True:
        import os, sys, cloudless.builtin_worker.__main__
        for _ in range(5):  # proot 5.1.0 loses the heap in this pattern, unless it is worked around
            os.waitpid(os.posix_spawn(sys.executable, [sys.executable, "-Sc", ""], os.environ), 0)
            sys.path.append([bytearray(9000) for _ in range(100)])
        print("imported")
    """
    container = {"image": builtin.IMAGE, "imagePullPolicy": "Never", "command": ["/python/bin/python3", "-Sc", script]}
    context = {**UNSANDBOXED, "readOnlyRootFilesystem": True}
    assert output(fabric, "builtin", workload(container, job=True, securityContext=context)) == ["imported"]


@pytest.mark.soak
def test_replicas_survive_the_agent_and_return_after_a_kill(device, fabric, site):
    before = run_in(fabric, "web", "echo kept >/tmp/mark; echo $CLOUDLESS_REPLICA")
    fabric.kill("agent-phone")
    device.start()
    mark = ("exec", before, "--", "/bin/cat", "/tmp/mark")
    until(lambda: fabric.ctl(*mark, check=False).stdout, "kept\n".__eq__)
    device.suspend()
    device.resume()
    device.kill()
    device.start()
    until(lambda: page(fabric, "web.test"), "a page from the phone".__eq__)


@pytest.mark.soak
def test_an_old_kernel_runs_batch_work_but_no_server_and_says_what_is_exposed(fabric, tmp_path):
    with phone(fabric, "old", old_kernel=True):
        for name, config in ((IMAGE, {}), ("cloudless.local/server:1", {"ExposedPorts": {"80/tcp": {}}})):
            archive = write_image(tmp_path / "image.tar", name, config={"Entrypoint": ["/bin/sh", "-c"], **config})
            fabric.ctl("image", "import", str(archive), "--node", "old")
        batch = workload(shell("echo done"), node="old", job=True, securityContext=UNSANDBOXED)
        assert output(fabric, "old-batch", batch) == ["done"]
        assert "such as the node's key" in fabric.ctl("describe", "node", "old").stdout
        server = shell("exec httpd -f", image="cloudless.local/server:1")
        apply(fabric, "Workload", "old-server", workload(server, node="old", securityContext=UNSANDBOXED))
        until(lambda: fabric.ctl("describe", "workload", "old-server").stdout, lambda text: "is a server" in text)
        fabric.ctl("delete", "workload", "old-server")


def test_the_namespace_and_the_owner_must_agree(device, fabric):
    apply(fabric, "Workload", "quiet", workload(shell("exec sleep 3600")), namespace="lab")
    explained = until(lambda: fabric.ctl("explain", "placement", "quiet", "-n", "lab", check=False).stdout)
    assert "securityContext.allowUnsandboxed" in explained
    apply(fabric, "Policy", "phones", {"allowUnsandboxed": True}, namespace="lab")
    assert status_of(fabric, "quiet", "Ready", namespace="lab")["runtime"] == "proot"
    assert "proot.sandbox" in fabric.ctl("describe", "node", "phone").stdout

    subprocess.run(device.command("owner", "set", "--allow-unsandboxed", "false"), check=True, capture_output=True)
    until(
        lambda: not any(b"--rootfs" in Path(f"/proc/{pid}/cmdline").read_bytes() for pid in device.pids()),
        retry=(OSError,),
    )
    until(
        lambda: fabric.ctl("explain", "placement", "quiet", "-n", "lab", check=False).stdout,
        lambda text: "owner set --allow-unsandboxed true" in text,
    )
