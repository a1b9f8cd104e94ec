"""Init containers, health checks, hooks, terminals, users, host access and unlimited containers on a real node."""

from __future__ import annotations

import contextlib
import io
import json
import os
import stat
from functools import partial
from pathlib import Path

import pytest

from cloudless.agent.cli import owner
from cloudless.agent.runtime.parent_cgroup import ParentCgroup
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.errors import CloudlessError
from cloudless.testing import waiting
from cloudless.testing.fabric import BOX, require_containerd, running_fabric

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("container-lifecycle")]

CHECKED = "cloudless.local/checked:test"
MIB = 2**20
LENT_MIB = 512
LENT_PIDS = 600
PATIENCE_S = 90
until = partial(waiting.until, timeout_s=PATIENCE_S, retry=(CloudlessError,))
PARENT = ParentCgroup("cllife-n1")
IDLE = "trap 'exit 0' TERM; sleep 3000 & wait"


@pytest.fixture(scope="module")
def host(tmp_path_factory) -> Path:
    """Files of the node, outside the agent's directory."""
    return tmp_path_factory.mktemp("host")


@pytest.fixture(scope="module")
def node(host) -> AgentPlan:
    settings = {
        "owner-share": f"{LENT_PIDS / int(Path('/proc/sys/kernel/pid_max').read_text()):.8f}",
        "owner-cpu": "2",
        "owner-memory": f"{LENT_MIB}Mi",
        "runtime-cdi-dirs": str(host / "cdi"),
    }
    return AgentPlan(name="n1", index=1, runtimes=("containerd",), settings=settings)


@pytest.fixture(scope="module")
def shared(tmp_path_factory, node):
    require_containerd()
    directory = tmp_path_factory.mktemp("lifecycle")
    with running_fabric(
        directory,
        tag="cllife",
        agents=[node],
        in_process_ctl=True,
    ) as local:
        accounts = {
            "/etc/passwd": "root:x:0:0::/root:/bin/sh\napp:x:1500:1500::/home/app:/bin/sh\n",
            "/etc/group": "root:x:0:\napp:x:1500:\ndialout:x:20:\nstaff:x:50:app\n",
        }
        check = {"Test": ["CMD-SHELL", "test -e /tmp/ok"], "Interval": 300_000_000, "Retries": 2}
        build_image(directory / "box.tar", BOX, files=accounts)
        build_image(directory / "checked.tar", CHECKED, health_check=check)
        for name in ("box.tar", "checked.tar"):
            local.ctl("image", "import", str(directory / name))
        yield local


class Workloads:
    def __init__(self, fabric) -> None:
        self.fabric = fabric

    def apply(self, name: str, *containers: dict, **spec) -> None:
        spec = {"containers": containers, "termination": {"gracePeriod": "30s"}, **spec}
        document = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": name}, "spec": spec}
        self.fabric.ctl("apply", "-f", "-", stdin=json.dumps(document))

    def shows(self, name: str, *texts: str) -> str:
        """The description of a replica of the workload, once it has all these texts."""

        def described() -> str:
            ids = [replica["id"] for replica in self.fabric.get("replicas") if replica["workload"] == name]
            seen = [self.fabric.ctl("describe", "replica", each).stdout for each in ids]
            if found := next((each for each in seen if all(text in " ".join(each.split()) for text in texts)), ""):
                return found
            raise CloudlessError("\n".join(seen))

        return until(described, what=f"{texts} in a replica of {name}")

    def sh(self, name: str, script: str, *flags: str) -> str:
        return self.fabric.ctl("exec", f"workload/{name}", *flags, "--", "sh", "-c", script).stdout

    def logs(self, name: str, *flags: str) -> str:
        return self.fabric.ctl("logs", f"workload/{name}", *flags).stdout

    def owner_sets(self, *flags: str) -> None:
        with contextlib.redirect_stdout(io.StringIO()):
            assert owner.main([f"--data-dir={self.fabric.directory / 'agents/n1'}", "set", *flags]) == 0


@pytest.fixture
def w(shared):
    workloads = Workloads(shared)
    yield workloads
    shared.ctl("delete", "workloads", "--all")
    until(lambda: not shared.get("replicas"), what="the end of all replicas")


def box(name: str, script: str = IDLE, **fields) -> dict:
    small = {"requests": {"memory": "16Mi"}}
    return {"name": name, "image": BOX, "command": ["sh", "-c", script], "resources": small, **fields}


def test_init_containers_run_in_order_and_once_and_a_restarted_agent_keeps_health_and_terminal(w, node):
    work = {"volumeMounts": [{"name": "work", "mountPath": "/work"}]}
    hook = {"exec": {"command": ["sh", "-c", "echo hook >>/work/order"]}}
    w.apply(
        "app",
        box("main", f"echo main >>/work/order; {IDLE}", image=CHECKED, healthCheck={}, **work),
        box("shell", "tty; echo $TERM; exec sh", tty=True, stdin=True, stopSignal="SIGHUP"),
        initContainers=[
            box("flaky", "echo flaky >>/work/order; test -e /work/again || { touch /work/again; exit 1; }", **work),
            box("proxy", sidecar=True, postStart=[{"sleep": "100ms"}, hook], **work),
            box("gate", "echo at the gate; until test -e /tmp/go; do sleep 0.1; done; echo gate >>/work/order", **work),
        ],
        volumes=[{"name": "work", "ephemeral": {}}],
        termination={"gracePeriod": "2s"},
    )
    w.shows("app", "Starting (Init:2/3)", "waiting (Initializing)")
    until(lambda: w.logs("app", "-c", "gate"), lambda seen: "at the gate" in seen, what="the log of an init container")
    w.fabric.ctl("exec", "workload/app", "-c", "gate", "--", "touch", "/tmp/go", check=False)  # it ends the container
    w.shows("app", "Running (Unhealthy)", "main: health check: exit code 1")
    until(
        lambda: w.logs("app", "-c", "shell").split()[:2],
        lambda seen: seen == ["/dev/pts/0", "xterm"],
        what="the terminal's output",
    )

    w.fabric.kill("agent-n1")
    w.fabric.start_agent(node)
    until(lambda: w.sh("app", "touch /tmp/ok; echo done"), what="the restarted agent")
    w.shows("app", "Status: Ready", "Restarts: 1 ")
    assert w.sh("app", "echo shared >/dev/shm/x", "-c", "proxy") + w.sh("app", "cat /dev/shm/x") == "shared\n"
    assert w.sh("app", "cat /work/order").split() == ["flaky", "flaky", "hook", "gate", "main"]
    w.sh("app", "echo later >/dev/pts/0", "-c", "shell")
    until(lambda: w.logs("app", "-c", "shell"), lambda seen: "later" in seen, what="more of the terminal's output")
    described = " ".join(w.fabric.ctl("describe", "workload", "app").stdout.split())
    for text in ("Init containers", "sidecar: yes", "sleep 100ms; exec sh", "the image's HEALTHCHECK", "stdin, tty"):
        assert text in described


def test_a_job_completes_beside_a_sidecar_with_its_user_ulimits_hooks_and_signal(w):
    sidecar = box(
        "proxy",
        "trap 'cat /tmp/hook; echo interrupted; exit 0' USR1; touch /tmp/up; sleep 3000 & wait",
        sidecar=True,
        stopSignal="SIGUSR1",
        startupProbe={
            "exec": {"command": ["test", "-e", "/tmp/up"]},
            "period": "200ms",
            "timeout": "30s",
            "failureThreshold": 500,
        },
        preStop=[{"exec": {"command": ["sh", "-c", "echo flushed >/tmp/hook"]}}],
    )
    main = box(
        "main",
        "id -u; id -G; echo $HOME; ulimit -Sn; ulimit -Hn",
        securityContext={"user": "app", "supplementalGroups": ["dialout", "777"]},
        ulimits=[{"name": "nofile", "soft": 100, "hard": 200}],
    )
    w.apply("job", main, type="job", initContainers=[sidecar], securityContext={"runAsUser": 7})
    w.shows("job", "Status: Succeeded")
    # Another process writes the logs, and may be behind the container's end.
    until(lambda: w.logs("job").count("\n") >= 5 and "interrupted" in w.logs("job", "-c", "proxy"), what="the logs")
    assert w.logs("job").splitlines() == ["1500", "1500 20 50 777", "/home/app", "100", "200"]
    assert w.logs("job", "-c", "proxy").split() == ["flushed", "interrupted"]


def test_a_health_check_that_times_out_is_killed_with_its_children(w):
    check = {
        "command": ["sh", "-c", "test -e /tmp/ok || sleep 777 || exit 1"],
        "interval": "100ms",
        "timeout": "1s",
        "retries": 1,
    }
    w.apply("stuck", box("main", healthCheck=check))
    w.shows("stuck", "Running (Unhealthy)", "within 1000 ms")
    w.sh("stuck", "touch /tmp/ok")
    w.shows("stuck", "Status: Ready", "Restarts: 0 ")
    until(
        lambda: w.sh("stuck", "ps -o args").replace("|| sleep 777", ""),
        lambda seen: "sleep 777" not in seen,
        what="no child to be left",
    )


def test_a_terminal_appends_to_the_log_of_earlier_runs(w):
    w.apply("again", box("main", "echo one run", tty=True))
    until(
        lambda: w.logs("again", "--previous").count("one run"),
        lambda count: count >= 1,
        what="the log of the previous run",
    )
    (log,) = (w.fabric.directory / "agents/n1").rglob("again-*/**/main.log")
    until(lambda: log.read_text().count("one run"), lambda count: count >= 2, what="two runs in the log")


def test_unlimited_container_is_bounded_by_the_owner_limit_and_killed_first(w):
    def holding(mib: int) -> str:
        return f"dd if=/dev/zero bs={mib}M count=1 | sleep 3000"  # dd keeps its buffer while the pipe is full

    def memory_is(mib: int) -> None:
        until(PARENT.used_bytes, lambda seen: seen >= mib * MIB, what=f"{mib}Mi in use")

    unlimited = {"unlimited": True, "requests": {"memory": "16Mi"}}
    w.apply(
        "limited",
        box(
            "main",
            f"{holding(300)} & {IDLE}",
            resources={"requests": {"memory": "16Mi"}, "limits": {"memory": "320Mi"}},
        ),
        priority=0,
    )
    memory_is(300)
    w.apply(
        "greedy",
        box("main", "dd if=/dev/zero of=/dev/null bs=280M count=1", resources=unlimited),
        restartPolicy={"backoff": {"initial": "10m"}},
    )
    w.shows("greedy", "OOMKilled", "the memory that the node's owner lends ran out")
    w.fabric.ctl("delete", "workload", "greedy")
    assert PARENT.used_bytes() >= 300 * MIB, "the larger container has a limit, and stays"

    bomb = "trap 'exit 0' TERM; sh -c 'while :; do sleep 3000 & done'; sleep 3000 & wait"
    w.apply("bomb", box("main", bomb, resources=unlimited), termination={"gracePeriod": "1s"})
    until(lambda: w.logs("bomb"), lambda seen: "can't fork" in seen, what="the end of the forks")
    assert PARENT.bounds().pids <= LENT_PIDS
    assert w.sh("limited", "echo still forks") == "still forks\n"
    w.fabric.ctl("delete", "workload", "bomb")
    until(lambda: len(w.fabric.get("replicas")), lambda count: count == 1, what="the end of the fork bomb")

    w.apply("roomy", box("main", f"{holding(150)} & {IDLE}", resources=unlimited), priority=100)
    memory_is(450)
    w.owner_sets("--memory", "400Mi")
    try:
        until(
            lambda: w.fabric.ctl("get", "events").stdout,
            lambda stdout: "without a memory limit are evicted first" in stdout,
            what="an eviction",
        )
        until(lambda: PARENT.bounds().memory_bytes, lambda seen: seen == 400 * MIB, what="the lower limit")
        w.shows("limited", "Status: Ready", "Restarts: 0 ")
    finally:
        w.owner_sets("--unset", "memory")
    until(lambda: PARENT.bounds().memory_bytes, lambda seen: seen == LENT_MIB * MIB, what="the higher limit")


def test_host_paths_and_devices_need_a_policy_and_the_owner(w, host):
    for directory in ("media", "backup", "private", "cdi", "dev"):
        (host / directory).mkdir()
    (host / "media/song").write_text("la\n")
    (host / "backup/escape").symlink_to(host / "private")
    (host / "libgpu.so").write_text("driver\n")
    # Major number 60 is reserved for local use and has no driver, and 1:5 is /dev/zero.
    for name in ("serial0", "gpu0"):
        os.mknod(host / "dev" / name, stat.S_IFCHR | 0o666, os.makedev(*((60, 0) if name == "serial0" else (1, 5))))
    edits = {
        "env": ["GPU=0"],
        "deviceNodes": [{"path": "/dev/gpu0", "hostPath": str(host / "dev/gpu0")}],
        "mounts": [{"hostPath": str(host / "libgpu.so"), "containerPath": "/lib/libgpu.so", "options": ["bind", "ro"]}],
        "hooks": [{"hookName": "createRuntime", "path": "/bin/sh", "args": ["sh", "-c", f": >{host}/hooked"]}],
    }
    cdi = {"cdiVersion": "0.6.0", "kind": "example.com/gpu", "devices": [{"name": "0", "containerEdits": edits}]}
    (host / "cdi/gpu.json").write_text(json.dumps(cdi))

    def apply() -> None:
        mounts = [{"name": "media", "mountPath": "/media", "readOnly": True}, {"name": "new", "mountPath": "/new"}]
        serial = {"hostPath": str(host / "dev/serial0"), "containerPath": "/dev/ttyS9", "permissions": "r"}
        w.apply(
            "app",
            box("main", volumeMounts=mounts, devices=[serial, {"cdi": "example.com/gpu=0"}]),
            volumes=[
                {"name": "media", "hostPath": {"path": f"{host}/media/"}},
                {"name": "new", "hostPath": {"path": f"{host}/backup/a/b", "type": "DirectoryOrCreate"}},
            ],
        )

    with pytest.raises(CloudlessError, match="deny-host-namespaces"):
        apply()
    w.fabric.ctl("delete", "policy/deny-host-namespaces")
    apply()
    w.shows("app", "Pending", "is not listed by the node's owner")
    w.owner_sets(f"--host-paths={host}/media:ro,{host}/backup", f"--devices={host}/dev/serial*,example.com/gpu=*")
    w.shows("app", "Status: Ready")

    script = "cat /media/song /lib/libgpu.so; echo $GPU; head -c3 /dev/gpu0 | wc -c; echo kept >/new/file"
    assert w.sh("app", script).split() == ["la", "driver", "0", "3"]
    assert (host / "backup/a/b/file").read_text() == "kept\n"
    assert (host / "hooked").exists()
    assert "Read-only file system" in w.sh("app", "touch /media/x 2>&1; true")
    assert "No such device" in w.sh("app", "(: </dev/ttyS9) 2>&1; true"), "the device rules let it reach the driver"
    assert "not permitted" in w.sh("app", "(: >/dev/ttyS9) 2>&1; true")
    assert str(w.fabric.directory / "agents/n1/subpaths") not in Path("/proc/mounts").read_text()

    link = {"name": "v", "hostPath": {"path": f"{host}/backup/escape"}}
    w.apply("link", box("main", volumeMounts=[{"name": "v", "mountPath": "/v"}]), volumes=[link])
    w.shows("link", "HostAccessDenied", f"is a link to {host}/private")

    w.owner_sets("--unset", "devices")
    until(
        lambda: w.fabric.ctl("get", "events").stdout,
        lambda stdout: "serial0 is not listed" in stdout,
        what="the eviction",
    )
    w.fabric.ctl("delete", "workload", "app")
    until(lambda: all(replica["workload"] != "app" for replica in w.fabric.get("replicas")), what="its removal")
    assert (host / "backup/a/b/file").read_text() == "kept\n"
