"""cloudlessctl's commands against a real coordinator: their output, requests and exit status."""

from __future__ import annotations

import json
import textwrap
from pathlib import Path

import jwt
import pytest
import yaml

from cloudless import build
from cloudless.api.v1 import types_pb2
from cloudless.coordinator.core.commands import ReportNode
from cloudless.coordinator.rpc.records import listing
from cloudless.core.model import NodeState
from cloudless.ctl.output.times import instant
from cloudless.errors import FailedPrecondition, Internal, PermissionDenied, Unavailable
from cloudless.manifest import Source, parse
from cloudless.testing.control import NOW_MS, Control
from cloudless.testing.ctl import Ctl, context_of

ROOT = Path(__file__).parents[3]
WEB = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web, labels: {app: web}}
spec:
  replicas: 2
  containers: [{name: web, image: nginx, ports: [{name: http, containerPort: 80}]}]
"""
GREEDY = WEB.replace("image: nginx", "image: nginx, resources: {requests: {cpu: 64}}")


@pytest.fixture
def fabric(control: Control, ctl: Ctl) -> Control:
    """Two nodes, an hour old, and `web` with a replica on each, a minute old."""
    control.add_node("n1", zone="a", labels={"disk": "ssd"})
    control.add_node("n2", zone="b")
    control.advance(59 * 60_000)
    control.apply(WEB)
    control.advance(60_000)
    return control


def lines(text: str) -> str:
    return textwrap.dedent(text).lstrip("\n")


# get


def test_get_nodes(ctl: Ctl, fabric: Control) -> None:
    assert ctl("cordon", "n2").code == 0
    assert ctl("get", "nodes").out == lines("""
        NAME   STATUS           CLASS    ZONE   CPU     MEMORY     REPLICAS   AGE   OWN
        n1     Ready            server   a      50m/4   64Mi/8Gi   1          1h    -
        n2     Ready,Cordoned   server   b      50m/4   64Mi/8Gi   1          1h    -
    """)


def test_get_replicas_and_workloads(ctl: Ctl, fabric: Control) -> None:
    assert ctl("get", "rep").out == lines("""
        NAME        WORKLOAD   STATUS   NODE   RESTARTS   AGE
        web-00000   web        Ready    n1     0          1m
        web-00001   web        Ready    n2     0          1m
    """)
    assert ctl("get", "wl").out == lines("""
        NAME   READY   STATUS      UPDATED   AGE
        web    2/2     Available   2         1m
    """)
    wide = ctl("get", "wl", "-o", "wide", "-A", "--no-headers").out
    assert wide.split() == ["default", "web", "2/2", "Available", "2", "1m", "service", "nginx", "1", "50", "-"]


@pytest.mark.parametrize(
    "words", [["workload", "web"], ["workload/web"], ["wl/web"], ["workloads", "web"], ["WL", "web"]]
)
def test_resource_can_be_named_in_several_forms(ctl: Ctl, fabric: Control, words: list[str]) -> None:
    assert ctl("get", *words, "-o", "name").out == "workload/web\n"


def test_a_unique_prefix_is_enough_for_ids(ctl: Ctl, fabric: Control) -> None:
    assert ctl("get", "replica", "web-00001", "-o", "name").out == "replica/web-00001\n"
    ambiguous = ctl("get", "replica", "web-")
    assert (ambiguous.code, ambiguous.out) == (2, "")
    assert ambiguous.err.startswith("error: 'web-' is a prefix of 2 replicas")


def test_json_is_a_list_of_items_and_keeps_every_field(ctl: Ctl, fabric: Control) -> None:
    with fabric.node("n1"):
        pass  # a heartbeat
    fabric.advance(120)
    (node,) = json.loads(ctl("get", "nodes", "n1", "-o", "json").out)["items"]
    assert node["node"]["state"] == "Ready"
    assert node["node"]["device"]["deviceClass"] == "server"
    assert node["node"]["labels"] == {"disk": "ssd"}
    assert node["heartbeatAgeMs"] == 120
    replicas = json.loads(ctl("get", "replicas", "-o", "json").out)["items"]
    assert [r["nodeId"] for r in replicas] == ["n1", "n2"]
    assert replicas[0]["status"]["phase"] == "Ready"
    assert replicas[0]["status"]["containers"][0]["restartCount"] == 0
    assert replicas[0]["stopping"] is False


def test_yaml_of_a_workload_is_a_manifest_that_changes_nothing(ctl: Ctl, fabric: Control, tmp_path: Path) -> None:
    shown = ctl("get", "workload/web", "-o", "yaml").out
    assert yaml.safe_load(shown)["status"]["phase"] == "Available"
    assert parse([Source("web", shown)]).problems == ()
    file = tmp_path / "web.yaml"
    file.write_text(shown)
    assert ctl("apply", "-f", str(file)).out == "workload/web unchanged\n"


def test_jsonpath_sorting_and_selecting(ctl: Ctl, fabric: Control) -> None:
    assert ctl("get", "nodes", "-o", "jsonpath={.items[*].node.id}").out == "n1 n2\n"
    template = 'jsonpath={range .items[*]}{.id}{"\\t"}{.nodeId}{"\\n"}{end}'
    assert ctl("get", "replicas", "-o", template).out.splitlines() == ["web-00000\tn1", "web-00001\tn2", ""]
    assert ctl("get", "wl", "web", "-o", "jsonpath={.spec.replicas}").out == "2\n"
    assert ctl("get", "nodes", "-l", "disk=ssd", "-o", "name").out == "node/n1\n"
    fabric.add_node("n0", zone="z")
    assert ctl("get", "nodes", "--sort-by", "{.node.zone}", "-o", "name").out == "node/n1\nnode/n2\nnode/n0\n"
    unsorted = ctl("get", "nodes", "--sort-by", "zone", "-o", "name")
    assert (unsorted.code, unsorted.out) == (0, "node/n0\nnode/n1\nnode/n2\n")
    assert unsorted.err == "warning: not sorted, because no node has zone; `-o json` shows their fields\n"


def test_lists_are_read_page_by_page(ctl: Ctl, fabric: Control, monkeypatch: pytest.MonkeyPatch) -> None:
    for number in range(7):
        fabric.add_node(f"m{number}")
    monkeypatch.setattr(listing, "PAGE_BYTES_MAX", 1)
    assert len(ctl("get", "nodes", "-o", "name").out.splitlines()) == 9
    assert len(fabric.proxy.requests("ListNodes")) == 9


def test_empty_list_is_reported_on_stderr(ctl: Ctl, control: Control) -> None:
    outcome = ctl("get", "wl", "-n", "shop")
    assert (outcome.code, outcome.out, outcome.err) == (0, "", "no workloads in namespace shop\n")


def test_namespaces_come_from_flag_environment_and_context(ctl: Ctl, control: Control) -> None:
    def asked() -> str:
        ctl("get", "wl")
        return str(control.proxy.calls[-1][1].options.namespace)

    assert asked() == "default"
    ctl.environment["CLOUDLESS_NAMESPACE"] = "shop"
    assert asked() == "shop"
    ctl("get", "wl", "-n", "flag")
    assert control.proxy.calls[-1][1].options.namespace == "flag"
    ctl("-n", "early", "get", "wl")
    assert control.proxy.calls[-1][1].options.namespace == "early"


def test_remote_text_is_sanitized_in_tables(ctl: Ctl, fabric: Control) -> None:
    fabric.proxy.alter("ListNodes", lambda answer: setattr(answer.nodes[0].node, "zone", "a\x1b[31m\nb"))
    shown = ctl("get", "nodes").out
    assert ("[31m" in shown, "\x1b" in shown) == (True, False)


def test_get_of_several_types_prints_one_list(ctl: Ctl, fabric: Control) -> None:
    """In a data format, the combined result is one JSON document, or YAML that `apply -f` reads."""
    for what in (["workloads,nodes"], ["workload/web", "node/n1"]):
        items = json.loads(ctl("get", *what, "-o", "json").out)["items"]
        documents = list(yaml.safe_load_all(ctl("get", *what, "-o", "yaml").out))
        assert len(items) == len(documents) == (3 if len(what) == 1 else 2)
        assert ctl("get", *what, "-o", "jsonpath={.items[0].metadata.name}").out == "web\n"
    refused = ctl("get", "workloads,nodes", "-w")
    assert (refused.code, refused.err) == (2, "error: -w watches one type\nhint: give a single type\n")


# describe


def test_describe_replica_explains_its_placement(ctl: Ctl, fabric: Control) -> None:
    placed_ms = fabric.clock.now_ms() - 60_000
    out = ctl("describe", "replica", "web-00000").out
    assert (
        lines(f"""
        Placement:
          decision:        placed on n1: score 0.532, best of 2
          decided:         {instant(placed_ms)}, 2 nodes considered
          scores (each term is value x weight; a penalty is subtracted):
            NODE   TOTAL   LOCALITY    RELIABILITY   COST        UTILIZATION   NETWORK PENALTY
            n1     0.532   0.50x0.30   0.92x0.25     1.00x0.15   0.01x0.20     0.00x0.10         chosen
            n2     0.532   0.50x0.30   0.92x0.25     1.00x0.15   0.01x0.20     0.00x0.10
        Events:
          AGE   TYPE                  DESCRIPTION
          1m    scheduling.decision   placed on n1: score 0.532, best of 2
          1m    replica.ready         is ready on n1
    """)
        in out
    )
    assert f"    state:         running since {instant(placed_ms - 20_000)} (1m20s)" in out
    assert "    image:         nginx" in out


def test_describe_workload_explains_an_unplaced_replica(ctl: Ctl, control: Control) -> None:
    for name in ("n1", "n2", "n3"):
        control.add_node(name)
    control.apply(GREEDY.replace("replicas: 2", "replicas: 3"))
    out = ctl("describe", "workload/web").out
    assert (
        lines(f"""
        Why web-00000 is not placed (and 2 more like it):
          decision:        no node fits: insufficient cpu on 3 nodes
          decided:         {instant(NOW_MS)}, 3 nodes considered
          ruled out:
            cpu: insufficient cpu: asks 64, free at most 4 (3 nodes: n1, n2, n3)
    """)
        in out
    )


def test_describe_shows_restarts_and_how_the_last_run_ended(ctl: Ctl, fabric: Control) -> None:
    with fabric.replica("web-00000") as status:
        container = status.containers[0]
        container.restart_count, container.last_reason, container.last_exit_code = 3, "OOMKilled", 137
        container.state, container.reason, container.exit_code = "exited", "CrashLoopBackOff", 137
    out = ctl("describe", "rep", "web-00000").out
    assert "    state:         exited (CrashLoopBackOff), exit code 137" in out
    assert "    last exit:     OOMKilled, exit code 137" in out
    assert "Restarts:        3" in out


def test_describe_a_node(ctl: Ctl, fabric: Control) -> None:
    out = ctl("describe", "node", "n1").out
    assert (
        lines("""
        Resources:
                   CAPACITY   RESERVED   DEVICE IN USE
          cpu      4          50m        500m
          memory   8Gi        64Mi       1Gi
        Runtimes:
          NAME         AVAILABLE   VERSION   DETAIL
          containerd   yes         1.6.20    -
        Features:
          NAME       AVAILABLE   DETAIL
          seccomp    yes         -
          apparmor   no          not in this kernel
        Replicas:
          NAMESPACE   NAME        WORKLOAD   STATUS   RESERVED
          default     web-00000   web        Ready    cpu 50m, memory 64Mi
    """)
        in out
    )


# apply


def test_apply_reports_each_change(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    control.add_node("n1")
    file = tmp_path / "web.yaml"
    file.write_text(WEB)
    assert ctl("apply", "-f", str(file)).out == "workload/web created\n"
    assert ctl("apply", "-f", str(file)).out == "workload/web unchanged\n"
    file.write_text(WEB.replace("nginx", "nginx:2"))
    assert ctl("apply", "-f", str(file), "--dry-run=server").out == "workload/web configured (server dry run)\n"
    assert ctl("apply", "-f", str(file)).out == "workload/web configured\n"


def test_apply_batches_and_summarises_a_large_directory(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    for number in range(600):
        (tmp_path / f"w{number:03}.yaml").write_text(
            WEB.replace("web,", f"w{number:03},").replace("replicas: 2", "replicas: 0")
        )
    (tmp_path / "notes.txt").write_text("not a manifest")
    (tmp_path / "config.yaml").unlink()
    ctl = Ctl(control, tmp_path / "elsewhere")
    assert ctl("apply", "-f", str(tmp_path)).out == "600 created\n"
    assert ctl("apply", "-f", str(tmp_path)).out == "600 unchanged\n"
    sizes = [len(request.workloads) for method, request, _ in control.proxy.calls if method == "ApplyWorkloads"]
    assert sizes == [500, 100, 500, 100]


def test_apply_reads_subdirectories_only_with_recursive(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    (tmp_path / "a" / "b").mkdir(parents=True)
    (tmp_path / "a" / "b" / "web.yml").write_text(WEB)
    refused = ctl("apply", "-f", str(tmp_path / "a"))
    assert (refused.code, control.workloads) == (2, {})
    assert "-R" in refused.err
    assert ctl("apply", "-R", "-f", str(tmp_path / "a")).code == 0


def test_apply_writes_nothing_if_one_document_is_invalid(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    good, bad = tmp_path / "good.yaml", tmp_path / "web.yaml"
    good.write_text(WEB.replace("web,", "good,"))
    bad.write_text(WEB + "---\n" + WEB.replace("web,", "api,").replace("image: nginx", "imagee: nginx"))
    outcome = ctl("apply", "-f", str(good), "-f", str(bad))
    assert (outcome.code, outcome.out) == (2, "")
    assert outcome.err == (
        f"{bad}:13: spec.containers[0].imagee: unknown field 'imagee'; did you mean 'image'?\n"
        "error: 1 problem in the manifests; nothing was applied\n"
    )
    assert control.proxy.calls == []


def test_apply_waits_until_every_replica_is_ready(ctl: Ctl, control: Control) -> None:
    control.add_node("n1")
    outcome = ctl("apply", "-f", "-", "--wait", "--timeout", "10s", stdin=WEB.encode())
    assert outcome.out == "workload/web created\nworkload/web is available (2 of 2 ready)\n"


def test_wait_timeout_explains_why_no_node_fits(ctl: Ctl, control: Control) -> None:
    for name in ("n1", "n2", "n3"):
        control.add_node(name)
    control.apply(GREEDY)
    outcome = ctl("apply", "-f", "-", "--wait", "--timeout", "300ms", stdin=GREEDY.encode())
    assert outcome.code == 4
    assert "replica/web-00000: Pending (Unplaceable): no node fits: insufficient cpu on 3 nodes" in outcome.err
    assert "hint: `cloudlessctl describe workload web` shows details" in outcome.err


def test_wait_for_a_slow_start_exits_6(ctl: Ctl, fabric: Control) -> None:
    with fabric.replica("web-00001") as status:
        status.phase, status.message = types_pb2.REPLICA_PHASE_STARTING, "probe refused"
    outcome = ctl("wait", "workload/web", "--for", "available", "--timeout", "300ms")
    assert outcome.code == 6
    assert "workload/web: 1 of 2 ready, 2 of generation 1\n  replica/web-00001: Starting: probe refused" in outcome.err


def test_client_dry_run_makes_no_api_call(ctl: Ctl, control: Control) -> None:
    assert (
        ctl("apply", "-f", "-", "--dry-run=client", stdin=WEB.encode()).out
        == "workload/web is well formed (client dry run)\n"
    )
    assert control.proxy.calls == []


def test_a_manifest_for_another_namespace_than_the_flag_is_refused(ctl: Ctl, control: Control) -> None:
    text = WEB.replace("{name: web, labels", "{name: web, namespace: shop, labels")
    outcome = ctl("apply", "-f", "-", "-n", "prod", stdin=text.encode())
    assert outcome.code == 2
    assert "the manifest is for namespace 'shop', but -n is 'prod'" in outcome.err


@pytest.mark.parametrize("file", sorted((ROOT / "config" / "examples").glob("*.yaml")), ids=lambda p: p.name)
def test_the_examples_are_well_formed(ctl: Ctl, file: Path) -> None:
    assert ctl("apply", "-f", str(file), "--dry-run=server").code == 0


# delete, scale, rollout


def test_delete_by_name_manifest_and_selector(ctl: Ctl, fabric: Control, tmp_path: Path) -> None:
    assert ctl("delete", "workload", "web", "--wait").out == "workload/web deleted\n"
    missing = ctl("delete", "wl/web")
    assert (missing.code, missing.err) == (
        3,
        "error: workload 'web' was not found in namespace default\n",
    )
    assert ctl("delete", "wl/web", "--ignore-not-found").code == 0
    file = tmp_path / "web.yaml"
    file.write_text(WEB)
    ctl("apply", "-f", str(file))
    assert ctl("delete", "-f", str(file)).out == "workload/web deleted\n"
    ctl("apply", "-f", str(file))
    assert ctl("delete", "workloads", "-l", "app=other").err == "no workloads in namespace default\n"
    assert ctl("delete", "workloads", "-l", "app=web").out == "workload/web deleted\n"
    assert fabric.workloads == {}


SERVICE = """\
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: %s, labels: {app: %s}}
spec: {workload: web, ports: [{port: 80}]}
"""


def test_services_and_workloads_are_deleted_by_their_labels(ctl: Ctl, fabric: Control) -> None:
    both = f"{SERVICE % ('web', 'web')}---\n{SERVICE % ('db', 'db')}"
    assert ctl("apply", "-f", "-", stdin=both.encode()).code == 0
    assert ctl("get", "svc", "-l", "app=web", "-o", "name").out == "service/web\n"
    assert ctl("delete", "workloads,services", "-l", "app=web").out == "workload/web deleted\nservice/web deleted\n"
    assert ctl("delete", "services", "--all").out == "service/db deleted\n"
    assert (fabric.workloads, fabric.services) == ({}, {})


def test_jobs_are_listed_and_deleted_without_the_services(ctl: Ctl, fabric: Control) -> None:
    """A kubectl user thinks of `web` as a Deployment, which `delete jobs --all` must not delete."""
    job = WEB.replace("name: web, labels", "name: night, labels").replace("replicas: 2", "type: job")
    assert ctl("apply", "-f", "-", stdin=job.encode()).code == 0
    assert ctl("get", "jobs", "-o", "name").out == "workload/night\n"
    assert ctl("get", "cronjobs").err == "no crons in namespace default\n"
    assert ctl("delete", "jobs", "--all").out == "workload/night deleted\n"
    assert [name for _, name in fabric.workloads] == ["web"]
    assert ctl("delete", "jobs", "--all").err == "no jobs in namespace default\n"


def test_nodes_are_removed_by_their_labels_when_that_is_confirmed(ctl: Ctl, fabric: Control) -> None:
    refused = ctl("delete", "nodes", "-l", "disk=ssd", "--force")
    assert (refused.code, refused.out, refused.err) == (
        2,
        "",
        "error: nothing was deleted: this would remove node/n1 from the whole fabric\nhint: add --yes to confirm\n",
    )
    assert ctl("delete", "nodes", "-l", "disk=ssd", "--force", "--yes").out == "node/n1 removed\n"
    assert list(fabric.nodes) == ["n2"]


@pytest.mark.parametrize(
    ("words", "told"),
    [
        (["users", "--all"], "-l and --all do not support users"),
        (["replicas", "-l", "app=web"], "-l and --all do not support replicas"),
        (["workload", "web", "--all"], "-l and --all take a type"),
        (["-f", "-", "-l", "app=web"], "either -l or --all or -f, not both"),
    ],
)
def test_delete_rejects_selectors_for_unsupported_types(ctl: Ctl, fabric: Control, words: list[str], told: str) -> None:
    refused = ctl("delete", *words, stdin=WEB.encode())
    assert (refused.code, refused.out) == (2, "")
    assert told in refused.err
    assert fabric.workloads


def test_events_are_not_deleted(ctl: Ctl, fabric: Control) -> None:
    outcome = ctl("delete", "event", "1.0")
    assert outcome.code == 2
    assert "events cannot be deleted" in outcome.err


@pytest.mark.parametrize("words", [["web"], ["workload/web"], ["workload", "web"], ["wl", "web"]])
def test_scale_sets_the_replica_count(ctl: Ctl, fabric: Control, words: list[str]) -> None:
    assert ctl("scale", *words, "--replicas", "3", "--wait").out == (
        "workload/web scaled to 3\nworkload/web is available (3 of 3 ready)\n"
    )
    assert ctl("scale", *words, "--replicas", "-1").code == 2


def test_rollout_restart_and_status(ctl: Ctl, fabric: Control) -> None:
    assert ctl("rollout", "restart", "workload/web").out == "workload/web restarted\n"
    assert ctl("rollout", "status", "web").out == ("workload/web generation 2 is complete: 2 of 2 updated, 2 ready\n")


# logs and exec


def test_logs_of_one_replica(ctl: Ctl, fabric: Control) -> None:
    fabric.script.logs["web-00000"] = b"one\ntwo\nthree\n"
    assert ctl("logs", "web-00000").out == "one\ntwo\nthree\n"
    assert ctl("logs", "replica/web-00000", "--tail", "1").out == "three\n"
    ctl("logs", "web-00000", "-c", "web", "--since", "5m", "--timestamps")
    request = fabric.proxy.calls[-1][1]
    assert (request.container, request.since_ms, request.timestamps) == ("web", 300_000, True)


@pytest.mark.parametrize("flags", [[], ["-f"]])
def test_workload_logs_prefix_replicas_and_report_unreadable_ones(ctl: Ctl, fabric: Control, flags: list[str]) -> None:
    fabric.script.logs["web-00000"] = b"one\ntwo\nhalf"
    outcome = ctl("logs", "workload/web", *flags)
    assert outcome.out == "[web-00000] one\n[web-00000] two\n[web-00000] half\n"
    assert outcome.err == (
        "error: logs of web-00001 on node n2: the log of web-00001 cannot be read\n"
        "hint: 1 of 2 replicas were read; the output is incomplete\n"
    )
    assert outcome.code == 5


def test_workload_logs_keep_the_hint_when_no_replica_is_readable(ctl: Ctl, fabric: Control) -> None:
    fabric.proxy.fail(
        "Logs", PermissionDenied("needs role operator", reason="RoleRequired", remedy="ask an admin"), times=2
    )
    outcome = ctl("logs", "workload/web")
    assert outcome.err.splitlines()[2:] == ["hint: ask an admin"]
    assert outcome.code == 4


def test_logs_of_a_selection(ctl: Ctl, fabric: Control) -> None:
    fabric.script.logs |= {"web-00000": b"a\n", "web-00001": b"b\n"}
    assert ctl("logs", "-l", "app=web").out == "[web-00000] a\n[web-00001] b\n"
    assert ctl("logs", "-l", "app=web", "--no-prefix").out == "a\nb\n"
    assert ctl("logs", "-l", "app=nope").code == 3


def test_exec_gives_output_and_the_remote_exit_code(ctl: Ctl, fabric: Control) -> None:
    outcome = ctl("exec", "web-00000", "--", "echo", "-n", "hello")
    assert (outcome.code, outcome.out, outcome.err) == (0, "echo -n hello\n", "done\n")
    assert ctl("exec", "workload/web", "-c", "web", "--", "exit", "7").code == 7
    start = fabric.script.executed[-1]
    assert (start.container, start.replica_id, list(start.command)) == ("web", "web-00000", ["exit", "7"])


@pytest.mark.parametrize(
    "words",
    [
        ["web-00000"],
        ["-ic", "web", "web-00000", "-n", "default"],
        ["--container=web", "web-00000", "--namespace", "default"],
    ],
)
def test_exec_takes_a_program_without_two_dashes_before_it(
    ctl: Ctl, fabric: Control, words: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    # stdin is not a real file here
    monkeypatch.setattr("cloudless.ctl.commands.exec._Session.read_stdin", lambda session: None)
    outcome = ctl("exec", *words, "echo", "-n", "-c", "hello")
    assert (outcome.code, outcome.out) == (0, "echo -n -c hello\n")


def test_exec_needs_a_running_replica(ctl: Ctl, control: Control) -> None:
    control.apply(WEB)
    outcome = ctl("exec", "workload/web", "--", "true")
    assert outcome.code == 1
    assert outcome.err == (
        "error: workload/web: none of its 2 replicas is running\nhint: `cloudlessctl describe workload/web` shows why\n"
    )


# nodes


def test_cordon_drain_label_taint(ctl: Ctl, fabric: Control) -> None:
    assert ctl("cordon", "n1").out == "node/n1 cordoned\n"
    assert ctl("node", "uncordon", "node/n1").out == "node/n1 uncordoned\n"
    assert ctl("node", "label", "n1", "gpu=yes", "disk-").out == "node/n1 labelled\n"
    assert dict(fabric.nodes["n1"].node.labels) == {"gpu": "yes"}
    assert ctl("node", "taint", "n1", "battery=low:NoSchedule").out == "node/n1 tainted\n"
    assert fabric.nodes["n1"].node.taints[0].key == "battery"
    assert ctl("node", "taint", "n1", "battery-").code == 0
    assert not fabric.nodes["n1"].node.taints
    assert ctl("node", "taint", "n1", "battery:Sometimes").code == 2
    assert ctl("drain", "n2").code == 0
    assert ctl("node", "remove", "n2").out == "node/n2 removed\n"


def test_node_approve_creates_a_token_for_that_node_only(ctl: Ctl, fabric: Control) -> None:
    assert ctl("node", "approve", "n1").out.startswith("node/n1 may rejoin until 20")
    (token,) = fabric.tokens.values()
    assert (token.node_pattern, token.max_uses) == ("n1", 1)
    assert ctl("node", "approve", "stranger").code == 3
    assert len(fabric.tokens) == 1


def test_drain_waits_until_the_node_is_empty(ctl: Ctl, fabric: Control) -> None:
    with fabric.node("n1") as agent:
        agent.stops = False
    late = ctl("drain", "n1", "--timeout", "300ms")
    assert late.code == 6
    assert "error: 1 replica still runs on n1: default/web-00000" in late.err
    with fabric.node("n1") as agent:
        agent.stops = True
    assert ctl("drain", "n1").out == "node/n1 draining\nnode/n1 drained\n"
    assert fabric.nodes["n1"].node.draining


def test_wait_for_a_node(ctl: Ctl, fabric: Control) -> None:
    assert ctl("wait", "node", "n1", "--for", "ready").out == "node/n1 is ready\n"
    fabric.add_node("n3")
    fabric.disconnect("n3")
    outcome = ctl("wait", "node/n3", "--for", "ready", "--timeout", "200ms")
    assert (outcome.code, outcome.err.splitlines()[0]) == (6, "error: node/n3 is not ready: Unreachable")


# tokens, users, images, events, cluster


def test_token_create_list_and_revoke(ctl: Ctl, control: Control) -> None:
    made = ctl("token", "create", "--node", "n*", "--zone", "a", "--label", "disk=ssd", "--ttl", "1h", "--uses", "2")
    (first,) = control.tokens
    (printed,) = made.out.splitlines()
    assert jwt.decode(printed, options={"verify_signature": False})["jti"] == first
    assert made.err == f"# token {first}: admits n*, 2 times, until {instant(NOW_MS + 3_600_000)}\n"
    second = json.loads(ctl("token", "create", "-o", "json").out)
    control.run(control.first.node("pi", jwt=second["jwt"]))
    assert ctl("token", "revoke", first).out == f"token/{first} revoked\n"
    assert dict(row.split(maxsplit=1) for row in ctl("token", "list").out.splitlines()) == {
        "ID": "STATUS    NODES   USES   EXPIRES   REGION   ZONE   AGE",
        first: "revoked   n*      0/2    1h        -        a      0s",
        second["token"]["id"]: "used up   *       1/1    1d        -        -      0s",
    }


def test_user_put_writes_pem_files(ctl: Ctl, tmp_path: Path) -> None:
    folder = tmp_path / "prometheus"
    assert ctl("user", "put", "prometheus", "--role", "viewer", "--pem", str(folder)).code == 0
    modes = {file.name: file.stat().st_mode & 0o777 for file in folder.iterdir()}
    assert modes == {"ca.pem": 0o600, "certificate.pem": 0o600, "key.pem": 0o600}
    again = ctl("user", "put", "prometheus", "--role", "viewer", "--pem", str(folder))
    assert again.code == 2, "overwriting would lose the existing key"


@pytest.mark.parametrize("flag", ["--out", "--pem"])
def test_user_put_grants_nothing_if_the_key_cannot_be_written(
    ctl: Ctl, control: Control, tmp_path: Path, flag: str
) -> None:
    (tmp_path / "file").touch()
    refused = ctl("user", "put", "ann", "--role", "admin", flag, str(tmp_path / "file" / "ann"))
    assert (refused.code > 0, refused.out, list(control.users)) == (True, "", ["admin"])
    assert refused.err.startswith(f"error: {tmp_path}/file")
    assert "hint: " in refused.err
    # A rejected request leaves no file that would block the next attempt.
    control.proxy.fail("PutUser", PermissionDenied("you may not"))
    place = tmp_path / "ann"
    assert ctl("user", "put", "ann", "--role", "admin", flag, str(place)).code == 4
    assert not place.exists()


@pytest.mark.parametrize(("role", "namespace"), [("viewer", "default"), ("viewer@shop", "shop")])
def test_new_context_defaults_to_a_namespace_with_a_role(ctl: Ctl, tmp_path: Path, role: str, namespace: str) -> None:
    file = tmp_path / "carol.yaml"
    assert ctl("user", "put", "carol", "--role", role, "--out", str(file)).code == 0
    assert yaml.safe_load(file.read_text())["contexts"][0]["namespace"] == namespace


def test_user_put_list_and_revoke(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    out = tmp_path / "alice.yaml"
    made = ctl("user", "put", "alice", "--role", "operator@shop", "--role", "viewer", "--out", str(out))
    assert made.out == "user/alice has operator@shop,viewer\n"
    assert out.stat().st_mode & 0o777 == 0o600
    assert ctl("config", "import", str(out)).out == "context 'alice@test' imported\n"
    assert ctl("user", "put", "alice", "--role", "viewer", "--out", str(out)).code == 2, (
        "overwriting would lose the existing key"
    )
    assert ctl("user", "put", "bob", "--role", "king").code == 2
    wider = ctl("-n", "shop", "user", "put", "bob", "--role", "operator")
    assert (wider.code, wider.err) == (
        2,
        "error: -n shop does not limit a role: a role without a namespace applies to all namespaces\n"
        "hint: write --role ROLE@shop, or omit -n\n",
    )
    assert ctl("user", "revoke", "alice").out == "user/alice revoked\n"
    assert ctl("get", "users").out == lines("""
        NAME    ROLES                  STATUS    AGE   SESSIONS   TOKENS   CERTIFICATES   DEVICES   SITES   2FA
        admin   admin                  active    0s    0          0        1              -         -       -
        alice   operator@shop,viewer   revoked   0s    0          0        0              -         -       -
    """)
    assert ctl("user", "whoami").out.splitlines()[1] == "roles: admin"


def test_images_go_to_every_ready_node(ctl: Ctl, fabric: Control, tmp_path: Path) -> None:
    fabric.add_node("n3")
    fabric.disconnect("n3")
    fabric.propose(ReportNode("n3", NodeState.LOST))
    archive = tmp_path / "web.tar"
    archive.write_bytes(bytes(1_300_000))
    imported = ctl("image", "import", str(archive))
    assert imported.out == ("node/n1: imported cloudless.local/web:demo\nnode/n2: imported cloudless.local/web:demo\n")
    assert fabric.script.images["n1"][0].size_bytes == 1_300_000
    assert ctl("image", "list", "--node", "n1").out == lines("""
        NODE   IMAGE                      DIGEST                SIZE
        n1     cloudless.local/web:demo   sha256:abababababab   1.2Mi
    """)
    fabric.proxy.fail("ImportImage", Unavailable("node n2 is not connected"))
    partial = ctl("image", "import", str(archive), "--node", "n2")
    assert (partial.code, partial.out) == (5, "")
    assert ctl("image", "import", str(tmp_path / "missing.tar")).code == 2


def test_nodes_pull_and_prune_images(ctl: Ctl, fabric: Control) -> None:
    assert ctl("image", "pull", "nginx:1.27").code == 2  # no node is specified
    pulled = ctl("image", "pull", "nginx:1.27", "redis:7", "--node", "n1")
    assert pulled.out == lines("""
        node/n1: pulled nginx:1.27 (sha256:cdcdcdcdcdcd, 3.2Mi)
        node/n1: pulled redis:7 (sha256:cdcdcdcdcdcd, 3.2Mi)
    """)
    near = ctl("image", "pull", "redis@sha256:" + "cd" * 32, "--node", "n1")
    assert near.out.endswith("(sha256:cdcdcdcdcdcd, 3.2Mi, from node n2)\n")
    assert ctl("image", "list", "--node", "n1", "-o", "wide").out.splitlines()[0].split()[-1] == "USED"
    assert len(ctl("image", "prefetch", "nginx:1.27").out.splitlines()) == 2  # every ready node
    assert ctl("image", "prune", "--node", "n2").out == "node/n2: removed nginx:1.27 (3.2Mi)\n"
    assert ctl("image", "prune", "--node", "n2", "--unused-for", "0s").out == "node/n2: nothing to remove\n"
    fabric.proxy.fail("PullImage", FailedPrecondition("the registry is away"))
    refused = ctl("image", "pull", "nginx:1.27", "--node", "n2")
    assert (refused.code, refused.out) == (1, "")
    assert "nginx:1.27: the registry is away" in refused.err


@pytest.mark.parametrize(("words", "method"), [(("pull", "nginx:1.27"), "PullImage"), (("prune",), "PruneImages")])
def test_every_node_that_fails_to_pull_or_prune_is_named(ctl: Ctl, fabric: Control, words: tuple, method: str) -> None:
    fabric.proxy.fail(method, FailedPrecondition("its disk is full"), times=2)
    failed = ctl("image", *words, "--node", "n1", "--node", "n2")
    assert failed.code == 1
    assert [line.split(": ")[1] for line in failed.err.splitlines() if "disk is full" in line] == ["node/n1", "node/n2"]


def test_events_are_listed_and_filtered(ctl: Ctl, control: Control) -> None:
    control.add_node("n1")
    control.apply(WEB.replace("replicas: 2", "replicas: 0"))
    control.advance(5_000)
    assert ctl("events").out == lines("""
        AGE   SEVERITY   TYPE               RESOURCE               DESCRIPTION
        5s    info       workload.created   workload/default/web   created
    """)
    assert (
        ctl("events", "--for", "node/n1", "-o", "jsonpath={.items[*].type}").out
        == "security.cert_issued node.enrolled node.ready\n"
    )
    assert ctl("events", "-A", "--type", "node.", "-o", "jsonpath={.items[*].resource}").out == "node/n1 node/n1\n"
    assert ctl("get", "events", "-o", "json").code == 0


def test_cluster_and_version(ctl: Ctl, control: Control) -> None:
    assert ctl("version").out == f"cloudlessctl {build.version()}\ncoordinator  {build.version()}\n"
    assert json.loads(ctl("version", "--client", "-o", "json").out) == {"client": build.version()}
    assert "Score weights:   cost 0.15, locality 0.30" in ctl("cluster", "status").out


# contexts


def test_config_import_overrides_coordinator_addresses(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    from cloudless import contexts

    other = tmp_path / "other.yaml"
    contexts.Contexts().merge(context_of(control, "second")).save(other)
    shown = ctl("config", "import", str(other), "--coordinator", "127.0.0.1:1", "--coordinator", "127.0.0.1:2")
    assert shown.code == 0
    taken = {context.name: context for context in contexts.load(ctl.config).contexts}["second"]
    assert taken.coordinators == ("127.0.0.1:1", "127.0.0.1:2")
    refused = ctl("config", "import", str(other), "--coordinator", "nowhere")
    assert refused.code == 2
    assert "HOST:PORT, for example" in refused.err


def test_config_commands_manage_contexts(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    from cloudless.contexts import Contexts

    other = tmp_path / "other.yaml"
    Contexts().merge(context_of(control, "second")).save(other)
    assert ctl("config", "import", str(other), "--name", "two").out == "context 'two' imported\n"
    assert ctl("config", "current-context").out == "test\n"
    assert ctl("config", "use-context", "two").code == 0
    assert ctl("config", "current-context").out == "two\n"
    assert ctl("--context", "test", "config", "current-context").out == "test\n"
    ctl.environment["CLOUDLESS_CONTEXT"] = "test"
    assert ctl("config", "current-context").out == "test\n"
    assert ctl("config", "set-namespace", "shop").code == 0
    table = ctl("config", "get-contexts").out.splitlines()
    assert [line.split()[:2] for line in table[1:]] == [["*", "test"], ["two", "test"]]
    view = ctl("config", "view").out
    assert "REDACTED" in view
    assert "BEGIN" not in view
    assert ctl("config", "delete-context", "two").code == 0
    assert ctl("config", "use", "two").code == 3


def test_missing_context_prints_a_hint(ctl: Ctl) -> None:
    ctl.config.unlink()
    outcome = ctl("get", "nodes")
    assert (outcome.code, outcome.err.splitlines()[0]) == (3, "error: there is no context yet")
    assert "make this computer a fabric with `cloudlessctl start`" in outcome.err
    assert "`cloudlessctl machine init USER@HOST`" in outcome.err


# errors and exit codes


def test_rejection_exits_4_with_the_server_message(ctl: Ctl, fabric: Control) -> None:
    fabric.proxy.fail("ListNodes", PermissionDenied("user/bob needs role viewer", remedy="ask an administrator"))
    outcome = ctl("get", "nodes")
    assert (outcome.code, outcome.err) == (4, "error: user/bob needs role viewer\nhint: ask an administrator\n")


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["gett", "nodes"], "error: there is no command 'gett'\nhint: did you mean `cloudlessctl get`?"),
        (["get", "nods"], "error: unknown resource type 'nods'"),
        (["get", "nodes", "-o", "xml"], "error: -o: unknown format 'xml'"),
        (["get", "nodes", "-o", "jsonpath={.items["], "error: cannot parse the jsonpath template"),
        (["get", "wl", "-l", "=x"], "error: cannot parse the label selector"),
        (["describe", "node/"], "error: 'node/' is not of the form TYPE/NAME"),
        (["logs"], "error: name a replica or workload/NAME"),
        (["scale", "web"], "error: Missing option '--replicas'."),
        (["apply"], "error: no manifest was given"),
        (["apply", "-f", "/nonexistent.yaml"], "error: /nonexistent.yaml does not exist"),
        (["get", "nodes", "--request-timeout", "soon"], "error: --request-timeout: 'soon' is not a duration"),
        (["delete", "workload"], "error: 'workload': a name is missing"),
    ],
)
def test_usage_error_exits_2(ctl: Ctl, control: Control, arguments: list[str], message: str) -> None:
    outcome = ctl(*arguments)
    assert outcome.code == 2
    assert outcome.err.startswith(message)
    assert outcome.out == ""
    assert len(outcome.err.splitlines()) <= 2


def test_a_crash_shows_no_traceback(ctl: Ctl, fabric: Control, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    def broken(*_: object, **__: object) -> None:
        raise RuntimeError("impossible")

    monkeypatch.setattr("cloudless.ctl.output.table.show", broken)
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    outcome = ctl("get", "nodes")
    assert (outcome.code, outcome.out) == (1, "")
    assert outcome.err.splitlines()[0] == "error: internal error in cloudlessctl: RuntimeError: impossible"
    assert "Traceback" not in outcome.err
    assert "Traceback" not in ctl("get", "nodes", "--debug").err
    (written,) = tmp_path.glob("cloudlessctl-crash-*.txt")
    assert "RuntimeError: impossible" in written.read_text()


def test_coordinator_internal_error_exits_1(ctl: Ctl, fabric: Control) -> None:
    fabric.proxy.fail("ListNodes", Internal("internal error; the log has it under request id r1"))
    assert ctl("get", "nodes").code == 1


# explain, completion, help, reference


def test_explain_documents_manifest_fields(ctl: Ctl) -> None:
    out = ctl("explain", "spec.containers.livenessProbe.period").out
    assert out == lines("""
        spec.containers.livenessProbe.period  <duration, as in 30s or 1m30s>  default: 10s
            Time between probes.
    """)
    assert "<service | system | job | cron>" in ctl("explain", "spec.type").out
    assert "unschedulable  (not supported by this version)" in ctl("explain", "node.spec").out
    assert ctl("explain", "spec.containers[0].resources.limits.memory").out.splitlines()[0].endswith("default: 128Mi")
    wrong = ctl("explain", "spec.contaners")
    assert (wrong.code, wrong.err) == (3, "error: spec has no field 'contaners'\nhint: did you mean 'containers'?\n")
    assert len(ctl("explain", "--recursive").out.splitlines()) > 200


@pytest.mark.slow
def test_everything_that_completion_offers_can_be_explained(ctl: Ctl) -> None:
    from cloudless.ctl.commands.explain import paths

    for path in ("", "workload", "policy", "service", "node", "namespace", "secret", *paths()):
        for flags in ([], ["--recursive"]):
            outcome = ctl("explain", *filter(None, [path]), *flags)
            assert (outcome.code, outcome.err) == (0, ""), path
    assert "pause  <duration, as in 30s or 1m30s, or manual>" in ctl("explain", "spec.rollout.canary.steps").out


def test_every_field_of_the_manifest_is_documented() -> None:
    from cloudless.ctl.commands.explain import paths, resolve
    from cloudless.manifest.docs import DOCS

    for path in paths():
        cls, field = resolve(path)
        assert field is None or DOCS[cls][field.attribute], path


@pytest.mark.parametrize("shell", ["bash", "zsh", "fish"])
def test_completion_scripts(ctl: Ctl, shell: str) -> None:
    assert "_CLOUDLESSCTL_COMPLETE" in ctl("completion", shell).out


def test_completion_knows_live_names(ctl: Ctl, fabric: Control) -> None:
    complete = ctl.complete
    assert complete("get", "nodes", "n") == ["n1", "n2"]
    assert complete("describe", "workload/") == ["workload/web"]
    assert complete("logs", "web-00001") == ["web-00001"]
    assert complete("exec", "workload/") == complete("scale", "workload/w") == ["workload/web"]
    assert complete("cordon", "") == ["n1", "n2"]
    assert complete("uncor") == ["uncordon"]
    assert complete("config", "use-context", "") == ["test"]
    assert complete("explain", "spec.termination.g") == ["spec.termination.gracePeriod"]
    fabric.proxy.fail("ListNodes", PermissionDenied("no"))
    assert complete("get", "nodes", "n") == []


def test_every_command_has_help_and_is_in_the_reference(ctl: Ctl) -> None:
    from cloudless.ctl import reference
    from cloudless.ctl.cli.tree import TOP

    text = "\n".join(reference.lines())
    for name, (_, summary) in TOP.items():
        shown = ctl(name, "--help")
        assert shown.code == 0
        assert f"## cloudlessctl {name}\n" in text
        assert summary.endswith(".")
    assert "--request-timeout" in text


def test_no_arguments_show_the_help(ctl: Ctl) -> None:
    outcome = ctl()
    assert outcome.code == 2
    assert "Deploy apps:" in outcome.err


def test_enum_names_match_the_domain_values() -> None:
    from cloudless.api.v1 import spec_pb2
    from cloudless.core import model, spec
    from cloudless.ctl.output.formats import word

    for module, proto in ((spec, spec_pb2), (model, types_pb2)):
        for name, enum in proto.DESCRIPTOR.enum_types_by_name.items():
            domain = getattr(module, name)
            by_name = {member.name: member.value for member in domain}
            prefix = enum.values_by_number[0].name.removesuffix("UNSPECIFIED")
            for value in enum.values[1:]:
                assert word(enum, value.number) == by_name[value.name.removeprefix(prefix)]


def test_timestamp_duration_and_age_formats() -> None:
    from cloudless.ctl.output.times import age, span

    assert instant(1_800_000_000_000) == "2027-01-15T08:00:00Z"
    assert [span(ms) for ms in (0, 999, 5_000, 200_000, 3_600_000, 5_400_000, 12 * 3_600_000 + 60_000, 90_000_000)] == [
        "0s", "0s", "5s", "3m20s", "1h", "1h30m", "12h", "1d1h",
    ]  # fmt: skip
    assert age(0, NOW_MS) == "-"


def test_explain_shows_defaults(ctl: Ctl) -> None:
    for path, field, default in (
        ("spec.rollout", "progressDeadline", "10m"),
        ("spec.disruption", "leaseDuration", "720h"),
        ("spec.disruption", "offlineGrace", "auto"),
    ):
        shown = ctl("explain", path).out.splitlines()
        (line,) = [line for line in shown if line.startswith(field)]
        assert line.endswith(f"default: {default}")
