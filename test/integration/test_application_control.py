"""Start order, finished services, data at stake, disruption budgets and autoscaling, with real containers."""

from __future__ import annotations

import json
from collections.abc import Iterator
from functools import partial
from typing import Any

import pytest

from cloudless.agent.volumes.disk import filesystems
from cloudless.core.translated.image_volumes import DECLINED
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing import waiting
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.images.layered_image import directory, write_image
from cloudless.testing.missing import missing

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("application-control"), pytest.mark.timeout(400)]

IMAGE, PLAIN = "cloudless.local/with-volume:test", "cloudless.local/plain:test"
WITHOUT_ROOM = {"image": IMAGE, "replicaAnnotations": {DECLINED: "true"}}  # as if no node had had space for its VOLUME
NODE = AgentPlan("n1", 1, runtimes=("containerd",), settings={"owner-disk": "1Gi"})
ONCE = {"policy": "Never", "keepFinished": True}


@pytest.fixture(scope="module")
def shared(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalFabric]:
    require_containerd()
    root, settings = tmp_path_factory.mktemp("fabric"), {"scheduler-autoscaler-period": "1s"}
    with running_fabric(root, tag="clappc", agents=[NODE], coordinator_settings=settings, in_process_ctl=True) as local:
        image = write_image(root / "image.tar", IMAGE, [directory("data")], config={"Volumes": {"/data": {}}})
        local.ctl("image", "import", str(image))
        local.ctl("image", "import", str(write_image(root / "plain.tar", PLAIN, [directory("data")], config={})))
        yield local


@pytest.fixture
def fabric(shared: LocalFabric) -> Iterator[LocalFabric]:
    yield shared
    shared.ctl("delete", "workloads,autoscalers,disruptionbudgets", "--all", "--wait", "--erase-data", check=False)
    shared.ctl("uncordon", "n1")


def document(kind: str, name: str, **spec: Any) -> str:
    return (
        "---\n"
        + json.dumps({"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})
        + "\n"
    )


def workload(name: str, script: str = "exec sleep 100000", *, image: str = PLAIN, mounts: Any = (), **more: Any) -> str:
    resources = {"requests": {"cpu": "20m", "memory": "16Mi"}, "limits": {"cpu": "200m", "memory": "128Mi"}}
    main = {"name": "main", "image": image, "command": ["sh", "-c", script], "resources": resources}
    return document(
        "Workload",
        name,
        containers=[{**main, "volumeMounts": list(mounts)}],
        termination={"gracePeriod": "1ms"},
        **more,
    )


def apply(fabric: LocalFabric, *documents: str, check: bool = True) -> Any:
    return fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "120s", stdin="".join(documents), check=check)


until = partial(waiting.until, timeout_s=120, retry=(CloudlessError,))


def as_json(fabric: LocalFabric, *arguments: str, **more: Any) -> Any:
    return json.loads(fabric.ctl(*arguments, "-o", "json", **more).stdout)


def test_a_dependent_starts_after_a_task_that_runs_once(fabric: LocalFabric) -> None:
    web = workload("web", dependsOn=[{"workload": "migrate", "condition": "Completed"}])
    # The readiness probe keeps it from counting as available before it exits.
    failing = workload("migrate", "echo broken; exit 3", restartPolicy=ONCE).replace(
        '"name": "main",', '"name": "main", "readinessProbe": {"tcp": {"port": 1}},'
    )
    failed = apply(fabric, web, failing, check=False)
    assert (failed.returncode, "failed with exit code 3" in failed.stderr) == (1, True), failed.stderr
    assert "Failed (exit code 3)" in fabric.ctl("get", "workload", "migrate").stdout
    until(lambda: fabric.ctl("logs", "workload/migrate").stdout, lambda stdout: "broken" in stdout, what="its log")
    until(
        lambda: fabric.ctl("describe", "workload", "web").stdout,
        lambda stdout: "migrate, which has failed" in stdout,
        what="the reason",
    )
    assert "Pending (WaitingForDependency)" in fabric.ctl("get", "replicas").stdout

    apply(fabric, web, workload("migrate", "echo migrated", restartPolicy=ONCE))
    fabric.ctl("wait", "workload/migrate", "--for", "complete")
    assert "Completed" in fabric.ctl("get", "workload", "migrate").stdout
    until(lambda: fabric.ctl("logs", "workload/migrate").stdout, lambda stdout: "migrated" in stdout, what="its log")


def test_plan_names_what_an_update_erases_even_of_a_crashed_container(fabric: LocalFabric) -> None:
    scratch = {"volumes": [{"name": "tmp", "ephemeral": {}}], "mounts": [{"name": "tmp", "mountPath": "/scratch"}]}
    scratch |= WITHOUT_ROOM
    apply(fabric, workload("db", "exit 1", restartPolicy=ONCE, **scratch), check=False)
    until(lambda: fabric.ctl("get", "workload", "db").stdout, lambda stdout: "Failed" in stdout, what="its end")
    update = workload("db", **scratch)

    def reported() -> Any:
        data = as_json(fabric, "plan", "-f", "-", stdin=update)["data"]
        return all(each.get("name") for each in data) and data  # an overloaded node may not answer in time

    data = until(reported, what="the node's answer")
    assert [(each["kind"], each["name"], each["effect"]) for each in data] == [
        ("ephemeral", "/scratch", "erased"),
        ("image", "/data", "erased"),
    ]

    def shown() -> Any:
        table = fabric.ctl("plan", "-f", "-", stdin=update).stdout
        return "erases /scratch, " in table and table

    assert "fine" not in until(shown, what="the node's answer in the table")


def compose(version: int) -> str:
    service = {"image": IMAGE, "command": "sleep 100000", "environment": [f"V={version}"], "stop_grace_period": "0s"}
    return json.dumps({"name": "metrics", "services": {"store": service}})


def test_the_volume_of_a_compose_services_image_is_kept(fabric: LocalFabric) -> None:
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    try:
        apply(fabric, compose(1))
        fabric.ctl("exec", "workload/store", "--", "sh", "-c", "echo samples > /data/db")
        assert "configured" not in apply(fabric, compose(1)).stdout
        apply(fabric, compose(2))
        assert fabric.ctl("exec", "workload/store", "--", "sh", "-c", "echo $V; cat /data/db").stdout == "2\nsamples\n"
    finally:
        fabric.ctl("delete", "workload", "store", "--volumes", "--wait")


def test_written_image_volume_is_erased_only_with_the_flag(fabric: LocalFabric) -> None:
    first, second = workload("db", **WITHOUT_ROOM), workload("db", "exec sleep 99999", **WITHOUT_ROOM)
    apply(fabric, first)
    apply(fabric, second)  # nothing is written yet
    until(lambda: len(fabric.get("replicas")), lambda count: count == 1, what="one replica")
    fabric.ctl("exec", "workload/db", "--", "sh", "-c", "echo rows > /data/db")
    until(
        lambda: fabric.ctl("plan", "-f", "-", stdin=first).stderr,
        lambda stderr: "--erase-data" in stderr,
        what="the plan",
    )
    changes = ("apply -f -", "rollout restart db", "rollout undo db", "scale db --replicas 0", "drain n1")
    for words in (*changes, "delete workload db", "delete -f -"):
        refused = fabric.ctl(*words.split(), stdin=first, check=False)
        assert (refused.returncode, "/data of replica db-" in refused.stderr) == (1, True), refused.stderr
    assert fabric.ctl("exec", "workload/db", "--", "cat", "/data/db").stdout == "rows\n"
    assert "configured" in fabric.ctl("apply", "-f", "-", "--erase-data", stdin=first).stdout


def test_the_volume_of_any_services_image_is_kept(fabric: LocalFabric) -> None:
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    try:
        apply(fabric, workload("db", image=IMAGE))
        fabric.ctl("exec", "workload/db", "--", "sh", "-c", "echo rows > /data/db")
        assert "configured" not in apply(fabric, workload("db", image=IMAGE)).stdout
        apply(fabric, workload("db", "exec sleep 99999", image=IMAGE))
        assert fabric.ctl("exec", "workload/db", "--", "cat", "/data/db").stdout == "rows\n"
    finally:
        fabric.ctl("delete", "workload", "db", "--volumes", "--wait")


def test_a_compose_service_without_room_for_a_volume_refuses_the_whole_update(fabric: LocalFabric) -> None:
    def project(version: int) -> str:
        document = json.loads(compose(version))
        document["services"]["store"]["scale"] = 2  # the node lends room for one volume
        return json.dumps(document)

    apply(fabric, project(1))
    fabric.ctl("exec", "workload/store", "--", "sh", "-c", "echo samples > /data/db")
    refused = fabric.ctl("apply", "-f", "-", stdin=project(2), check=False)
    assert ("/data of replica" in refused.stderr, "nothing was applied" in refused.stderr) == (True, True)
    refused = fabric.ctl("delete", "-f", "-", stdin=project(1), check=False)
    assert (refused.returncode, "/data of replica" in refused.stderr, refused.stdout) == (1, True, "")
    assert "configured" in fabric.ctl("apply", "-f", "-", "--erase-data", stdin=project(2)).stdout
    assert "workload/store deleted" in fabric.ctl("delete", "-f", "-", "--erase-data", stdin=project(2)).stdout


def test_plan_drain_simulate_and_remove_name_a_persistent_volume(fabric: LocalFabric) -> None:
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    kept = {"volumes": [{"name": "v", "persistent": {"name": "rows"}}], "mounts": [{"name": "v", "mountPath": "/data"}]}
    files = document("Volume", "rows", size="32Mi") + document("ConfigMap", "unused") + workload("db", **kept)

    def stakes(*arguments: str, **more: Any) -> list[tuple[Any, ...]]:
        data = as_json(fabric, *arguments, **more)["data"]
        return [
            (each["name"], each["effect"], each["workloads"], int(each["sizeBytes"]))
            for each in data
            if each.get("name")
        ]

    assert stakes("plan", "-f", "-", stdin=files) == [("rows", "created", ["db"], 32 * 2**20)]
    apply(fabric, files)
    fabric.ctl("exec", "workload/db", "--", "sh", "-c", "echo kept > /data/row")
    assert stakes("plan", "-f", "-", stdin=workload("db", "sleep 999", **kept)) == [
        ("rows", "kept", ["db"], 32 * 2**20)
    ]
    assert stakes("simulate", "--drop-node", "n1") == [("rows", "unavailable", ["db"], 32 * 2**20)]
    assert "1Gi for volumes, 32Mi reserved" in fabric.ctl("describe", "node", "n1").stdout

    result = fabric.ctl("drain", "n1", "-o", "json", check=False)
    assert result.returncode == 1, "the database has no replacement"
    (drained,) = json.loads(result.stdout)["nodes"]
    assert drained["stopped"] == [{"namespace": "default", "workload": "db", "replicas": 1, "pinned": True}]
    assert (drained["moved"], [volume["name"] for volume in drained["volumes"]]) == (0, ["rows"])
    refused = fabric.ctl("node", "remove", "n1", "--force", check=False)
    assert (refused.returncode, "default/rows" in refused.stderr, "--abandon-volumes" in refused.stderr) == (
        1,
        True,
        True,
    )
    assert "`cloudlessctl drain n1`" in refused.stderr
    fabric.ctl("uncordon", "n1")
    fabric.ctl("wait", "workload/db", "--for", "available")
    assert fabric.ctl("exec", "workload/db", "--", "cat", "/data/row").stdout == "kept\n"


def test_a_drain_names_the_budget_that_holds_it(fabric: LocalFabric) -> None:
    recreated = workload("web", rollout={"strategy": "Recreate"}, **WITHOUT_ROOM)  # which a drain would stop at once
    apply(fabric, document("DisruptionBudget", "all", minAvailable="100%"), recreated)
    held = fabric.ctl("drain", "n1", "--timeout", "1s", check=False)
    assert (held.returncode, "disruption budget default/all holds web-" in held.stderr) == (6, True), held.stderr
    erased = "erased with the replicas that move: /data of web-"
    until(lambda: fabric.ctl("drain", "n1", "--no-wait").stderr, lambda stderr: erased in stderr, what="the warning")
    assert fabric.ctl("get", "pdb", "--no-headers").stdout.split()[:5] == ["all", "100%", "-", "1/1", "0"]
    fabric.ctl("delete", "pdb", "all")
    fabric.ctl("wait", "node/n1", "--for", "drained")


def test_an_autoscaler_follows_real_load_and_survives_an_apply(fabric: LocalFabric) -> None:
    metrics = [{"resource": "cpu", "utilization": 50}]
    scaler = document(
        "Autoscaler", "web", workload="web", maxReplicas=2, metrics=metrics, scaleDown={"stabilizationSeconds": 0}
    )
    # Two pipes: a second read of one would return at once if its first writer had not closed it yet.
    web = workload(
        "web", "cd /data; mkfifo on off; read _ < on; (while :; do :; done) & read _ < off; kill $!; sleep 999"
    )
    apply(fabric, web)
    (first,) = fabric.get("replicas")

    def switch_load(to: str) -> None:
        script = f"until [ -p /data/{to} ]; do sleep 0.1; done; echo > /data/{to}"
        fabric.ctl("exec", first["id"], "--", "sh", "-c", script)

    def count() -> int:
        return int(fabric.get("workload", "web")[0]["spec"]["replicas"])

    apply(
        fabric, document("Policy", "one", rules=[{"name": "one", "effect": "deny", "cel": "spec.replicas > 1"}]), scaler
    )
    switch_load("on")
    until(lambda: fabric.ctl("get", "hpa").stdout, lambda stdout: "cannot scale to 2" in stdout, what="the denial")
    assert count() == 1
    fabric.ctl("delete", "policy", "one")
    until(lambda: count() == 2 and "limited by maxReplicas" in fabric.ctl("get", "hpa").stdout, what="the limit")
    assert "workload/web unchanged" in apply(fabric, web).stdout
    assert count() == 2
    switch_load("off")
    until(count, lambda count: count == 1, what="scaling down")
    until(
        lambda: fabric.ctl("describe", "hpa", "web").stdout,
        lambda stdout: "scaled web to 2 (cpu: " in stdout,
        what="the event",
    )


def test_node_with_volumes_is_removed_only_on_request(shared: LocalFabric) -> None:
    """Last, because it removes the node."""
    if why := filesystems.why_unavailable():
        missing(f"volumes: {why}")
    shared.ctl("apply", "-f", "-", stdin=document("Volume", "last", size="16Mi", node="n1"))
    until(lambda: shared.get("volume", "last")[0]["status"]["phase"], lambda seen: seen == "Ready", what="the volume")
    for flags, removed in ((("--force",), False), (("--force", "--abandon-volumes"), True)):
        (node,) = as_json(shared, "node", "remove", "n1", *flags, check=False)["nodes"]
        assert (node["removed"], "last" in [volume["name"] for volume in node["volumes"]]) == (removed, True)
    assert shared.get("volume", "last")[0]["status"]["phase"] == "Lost"
