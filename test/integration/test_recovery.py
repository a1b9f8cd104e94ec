"""The only coordinator's directory is destroyed, and the recovery key brings the fabric back at another address."""

from __future__ import annotations

import json
import random
import shutil

import pytest

from cloudless.backups.control_plane.recovery_key import FILE, RecoveryKey
from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_web_image
from cloudless.testing.addresses import free_port
from cloudless.testing.fabric import WEB, require_containerd, running_fabric

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]

PATIENT = ("--request-timeout", "120s")
MARK = "a-name-that-no-node-may-read"
ELSEWHERE = "127.0.0.2"


def apply(fabric, kind, name, spec, *flags):
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    fabric.ctl("apply", "-f", "-", *flags, stdin=json.dumps(manifest))


def plan(number, **more):
    return AgentPlan(f"n{number}", number, settings={"mesh-listen": f"0.0.0.0:{free_port()}"}, **more)


def address(agent):
    return agent.settings["mesh-listen"].replace("0.0.0.0", "127.0.0.1")


def wait_copied(fabric, source, key):
    """Until a copy has all writes so far."""
    index = fabric.status(fabric.coordinators()[-1]).applied_index

    def copied():
        done = fabric.ctl("backup", "recover", source, "--check", "-o", "json", stdin=key, check=False)
        return not done.returncode and json.loads(done.stdout)["index"] >= index

    fabric.wait_for(copied, what="a current copy")


def recover(fabric, source, key, coordinator_id="c9"):
    """Returns what the command printed, once the new coordinator serves."""
    data = fabric.coordinator_data(coordinator_id)

    def recovered():
        done = fabric.ctl("backup", "recover", source, "--data-dir", str(data), stdin=key, check=False)
        assert not done.returncode or "still connected" in done.stderr, done.stderr
        return not done.returncode and done

    done = fabric.wait_for(recovered, what="the nodes to notice the loss")
    listeners = {f"listen-{name}": f"{ELSEWHERE}:{free_port()}" for name in ("api", "enroll", "member")}
    fabric.context_file.unlink()
    fabric.start_coordinator(coordinator_id, settings=listeners)
    return done


def wait_sessions(fabric, agents, coordinator_id="c9"):
    def connected(agent):
        lines = fabric.log_file(f"agent-{agent.name}").read_text().splitlines()
        return any("session.established" in line and fabric.address(coordinator_id) in line for line in lines)

    fabric.wait_for(lambda: all(map(connected, agents)), what="the nodes at the new address")


def test_one_node_brings_the_fabric_back_and_the_old_coordinator_is_fenced(tmp_path):
    node = plan(1, runtimes=("process",))
    with running_fabric(tmp_path, tag="trec", agents=[node], with_containerd=False, in_process_ctl=True) as fabric:
        key = (fabric.coordinator_data() / FILE).read_text().split()[-1]
        fabric.ctl("user", "put", "leaver", "--role", "viewer")
        fabric.ctl("user", "revoke", "leaver")
        wait_copied(fabric, address(node), key)
        elsewhere = ("--data-dir", str(tmp_path / "unused"))
        wrong = fabric.ctl(
            "backup", "recover", address(node), *elsewhere, stdin=RecoveryKey.generate().text, check=False
        )
        assert "does not know this recovery key" in wrong.stderr
        early = fabric.ctl("backup", "recover", address(node), *elsewhere, stdin=key, check=False)
        assert "is still connected to a coordinator" in early.stderr
        assert not list((tmp_path / "unused").iterdir())

        fabric.kill_coordinator()
        assert "has every change up to" in recover(fabric, address(node), key).stdout
        wait_sessions(fabric, [node])
        assert [user["revoked"] for user in fabric.get("users") if user["name"] == "leaver"] == [True]
        fabric.wait_for(lambda: "recovered from node/n1" in fabric.ctl("events", "-A").stdout, what="the event")

        for _ in ("told by its successor", "it remembers"):
            fabric.spawn_coordinator()
            assert fabric.wait_ended("coordinator") == 6
            fabric.stop_coordinator("c9")
        assert "CoordinatorSuperseded" in fabric.log_file("coordinator").read_text()


@pytest.mark.soak
@pytest.mark.containerd
def test_objects_runs_rows_and_containers_survive_the_loss_of_the_only_coordinator(tmp_path):
    require_containerd()
    agents = [plan(number, labels={GATEWAY_LABEL: "true"}) for number in (1, 2, 3)]
    with running_fabric(tmp_path, tag="trecc", agents=agents, in_process_ctl=True) as fabric:
        key = (fabric.coordinator_data() / FILE).read_text().split()[-1]
        build_web_image(tmp_path / "web.tar", WEB, www={"index.html": "hello\n"})
        fabric.ctl("image", "import", str(tmp_path / "web.tar"))
        container, waiting = {"name": "main", "image": WEB}, ("--wait", "--timeout", "180s")
        apply(fabric, "Workload", "web", {"replicas": 3, "containers": [container]}, *waiting)
        apply(fabric, "Volume", "rows", {"size": "32Mi"})
        mounted = container | {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
        volumes = [{"name": "data", "persistent": {"name": "rows"}}]
        apply(fabric, "Workload", "db", {"containers": [mounted], "volumes": volumes}, *waiting)
        job = {"containers": [container | {"command": ["sh", "-c", 'cat "$CLOUDLESS_INPUT" >"$CLOUDLESS_OUTPUT"']}]}
        apply(fabric, "Workflow", "double", {"steps": [{"name": "copy", "job": job, "input": {"n": "${{ 2 * 21 }}"}}]})
        fabric.ctl("bucket", "create", "files")
        fabric.ctl("configmap", "create", MARK, f"--from-literal=key={MARK}")

        def write(name):
            (tmp_path / name).write_bytes(random.Random(name).randbytes(2_000_000))
            fabric.ctl("bucket", "cp", str(tmp_path / name), f"s3://files/{MARK}/{name}", *PATIENT)
            fabric.ctl("exec", "db", "--", "sh", "-c", f"echo {name} >>/data/rows")
            assert fabric.ctl("run", "workflow/double", "--wait", "-o", "jsonpath={.output.n}").stdout.strip() == "42"

        def processes():
            """The start time of each container's first process."""
            replicas = [each for each in fabric.get("replicas") if each["workload"] in ("web", "db")]
            stat = {each["id"]: fabric.ctl("exec", each["id"], "--", "cat", "/proc/1/stat") for each in replicas}
            return {name: done.stdout.split()[21] for name, done in stat.items()}

        write("before")
        running, runs = processes(), fabric.get("runs")
        keys = {each["node"]["id"]: each["node"]["publicKeySha256"] for each in fabric.get("nodes")}
        wait_copied(fabric, address(agents[0]), key)
        secrets = [MARK.encode(), (fabric.coordinator_data() / "ca/issuing.key").read_bytes().splitlines()[1]]
        fabric.kill_coordinator()
        shutil.rmtree(fabric.coordinator_data())
        for file in (tmp_path / "agents").glob("*/**/*"):
            if file.is_file() and not file.is_symlink() and 0 < file.stat().st_size < 2**26:
                assert not any(secret in file.read_bytes() for secret in secrets), file

        recover(fabric, address(agents[2]), key)
        wait_sessions(fabric, agents)
        assert {each["node"]["id"]: each["node"]["publicKeySha256"] for each in fabric.get("nodes")} == keys
        assert fabric.get("runs") == runs
        assert MARK in fabric.ctl("get", "configmaps").stdout
        write("after")
        for name in ("before", "after"):
            fabric.ctl("bucket", "cp", f"s3://files/{MARK}/{name}", str(tmp_path / f"{name}.read"), *PATIENT)
            assert (tmp_path / f"{name}.read").read_bytes() == (tmp_path / name).read_bytes()
        assert fabric.ctl("exec", "db", "--", "cat", "/data/rows").stdout == "before\nafter\n"
        assert (len(running), processes()) == (4, running)
        assert "storage resume" in fabric.ctl("doctor", check=False).stdout
        wait_copied(fabric, address(agents[0]), key)  # the same key protects the recovered fabric
