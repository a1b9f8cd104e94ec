"""cloudlessctl's messages, suggestions and aliases, for users who come from other tools or guess a command."""

from __future__ import annotations

import io
import json
import re
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc
import pytest
import typer

from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.contexts import Context, Contexts
from cloudless.coordinator.workloads.core.reconcile.scale_down import DRAIN_PATIENCE_MS
from cloudless.ctl.client import watch
from cloudless.ctl.commands.events import watch_events as watch_events_of
from cloudless.ctl.main import run
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.replica.placement import placement
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, PermissionDenied
from cloudless.identity import keys
from cloudless.identity.ca import CertificateAuthority
from cloudless.identity.csr import make_csr
from cloudless.identity.spiffe import USER, SpiffeId
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl, Outcome
from cloudless.testing.waiting import until

WEB = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web, labels: {app: web}}
spec:
  replicas: 2
  containers: [{name: web, image: nginx, ports: [{name: http, containerPort: 80}]}]
"""
DRAIN_FIRST = "drain it first (cloudlessctl node drain n1), or remove it with --force"


@pytest.fixture
def fabric(control: Control, ctl: Ctl) -> Control:
    """Two nodes, and `web` with a replica on each."""
    control.add_node("n1", zone="a")
    control.add_node("n2", zone="b")
    control.apply(WEB)
    return control


# waiting for a rollout


@pytest.fixture
def half_way(fabric: Control) -> Control:
    """`web` during an update: one replica of each generation is ready, and the second new replica is starting."""
    for name in ("n1", "n2"):
        with fabric.node(name) as agent:
            agent.starts_as = types_pb2.REPLICA_PHASE_STARTING
    fabric.apply(WEB.replace("nginx", "nginx:2"))
    with fabric.replica("web-00002") as status:
        status.phase = types_pb2.REPLICA_PHASE_READY
    workload = fabric.workloads["default", "web"]
    assert (workload.status.updated, workload.status.ready) == (2, 2), "the counts alone look complete"
    return fabric


def test_rollout_status_is_incomplete_while_an_old_replica_remains(ctl: Ctl, half_way: Control) -> None:
    shown = ctl("rollout", "status", "web", "--no-wait")
    assert shown.out == "workload/web generation 2 is in progress: 2 of 2 updated, 2 ready\n"
    late = ctl("rollout", "status", "web", "--timeout", "300ms")
    assert late.code == 6
    assert (
        "workload/web: 2 of 2 ready, 2 of generation 2\n"
        "  replica/web-00001: Ready: still of generation 1\n"
        "  replica/web-00003: Starting\n"
    ) in late.err
    assert ctl("wait", "workload/web", "--for", "available", "--timeout", "300ms").code == 6


def test_a_rollout_is_complete_once_the_old_replicas_are_gone(ctl: Ctl, half_way: Control) -> None:
    outcome = []
    waiting = threading.Thread(target=lambda: outcome.append(ctl("rollout", "status", "web", "--timeout", "20s")))
    waiting.start()
    until(lambda: "WatchWorkloads" in half_way.proxy.answered)
    with half_way.replica("web-00003") as status:
        status.phase = types_pb2.REPLICA_PHASE_READY
    waiting.join(60)
    assert [o.out for o in outcome] == ["workload/web generation 2 is complete: 2 of 2 updated, 2 ready\n"]


# broken connections


def context_of_another_fabric(directory: Path, address: str) -> None:
    authority = CertificateAuthority.create(directory / "mine", "test", SystemClock())
    key, me = keys.new_private_key(), SpiffeId("test", USER, "admin")
    context = Context(
        name="test",
        coordinators=(address,),
        trust_domain="test",
        user="admin",
        certificate=authority.sign_csr(make_csr(key, me), me, 3_600_000).chain_pem.decode(),
        key=keys.key_pem(key).decode(),
        bundle=authority.trust_bundle_pem.decode(),
    )
    Contexts().merge(context).save(directory / "config.yaml")


def test_failed_handshake_prints_no_grpc_log_lines(tmp_path: Path) -> None:
    """A coordinator of another fabric answers; gRPC would write lines of its own about that."""
    theirs = CertificateAuthority.create(tmp_path / "theirs", "test", SystemClock())
    key, them = keys.new_private_key(), SpiffeId("test", "coordinator", "c1")
    issued = theirs.sign_csr(make_csr(key, them), them, 3_600_000, dns_names=("coordinator.test",))
    server = grpc.server(ThreadPoolExecutor(1))
    pair = (keys.key_pem(key), issued.chain_pem)
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([pair]))
    server.start()
    context_of_another_fabric(tmp_path, f"127.0.0.1:{port}")
    try:
        done = subprocess.run(
            [sys.executable, "-m", "cloudless.ctl.main", "get", "nodes"],
            env={"CLOUDLESS_CONFIG": str(tmp_path / "config.yaml"), "PATH": "/bin"},
            capture_output=True,
            text=True,
            timeout=60,
            check=False,
        )
    finally:
        server.stop(0).wait(5)
    assert done.returncode != 0
    said = done.stderr.splitlines()
    assert said[0] == "error: the server at this address is not a coordinator of test", done.stderr
    assert [line.partition(":")[0] for line in said] == ["error", "hint"], done.stderr


# refusals


def refuse_apply(control: Control, error: CloudlessError) -> None:
    """These tests choose the wording of a refusal, which ApplyWorkloads returns in its response."""
    outcome = control_pb2.ApplyOutcome(namespace="default", name="web", error_code=error.code)
    outcome.error_message, outcome.error_reason, outcome.error_remedy = error.message, error.reason, error.remedy
    control.proxy.alter("ApplyWorkloads", lambda answer: answer.outcomes[0].CopyFrom(outcome))


def test_an_error_names_its_resource_once(ctl: Ctl, fabric: Control) -> None:
    for subject, named in (("default/web", ""), ("default/web-2", "workload/web: ")):
        refusal = FailedPrecondition(f"workload {subject} is in use", reason="InUse")
        fabric.proxy.fail("DeleteWorkload", refusal)
        refuse_apply(fabric, refusal)
        expected = f"error: {named}workload {subject} is in use\n"
        assert ctl("delete", "workload", "web").err == expected
        assert ctl("apply", "-f", "-", stdin=WEB.encode()).err == expected


def test_error_remedy_is_printed_as_a_hint(ctl: Ctl, fabric: Control) -> None:
    refusal = FailedPrecondition("1 replica(s) are still on node n1", reason="NodeNotEmpty", remedy=DRAIN_FIRST)
    expected = f"1 replica(s) are still on node n1\nhint: {DRAIN_FIRST}\n"
    fabric.proxy.fail("RemoveNode", refusal)
    assert ctl("delete", "node", "n1").err == f"error: node/n1: {expected}"
    fabric.proxy.fail("ScaleWorkload", refusal)
    assert ctl("scale", "web", "--replicas", "1").err == f"error: {expected}"
    refuse_apply(fabric, refusal)
    applied = ctl("apply", "-f", "-", stdin=WEB.encode())
    assert (applied.code, applied.err) == (FailedPrecondition.exit_code, f"error: workload/web: {expected}")
    told = json.loads(ctl("apply", "-f", "-", "-o", "json", stdin=WEB.encode()).out)["items"][0]
    assert (told["errorReason"], told["errorRemedy"]) == ("NodeNotEmpty", DRAIN_FIRST)


def test_error_keeps_trailing_brackets_in_its_message(ctl: Ctl, fabric: Control) -> None:
    cause = "ended with Error (of one two three four words)"
    fabric.proxy.fail("ScaleWorkload", FailedPrecondition(cause))
    assert ctl("scale", "web", "--replicas", "1").err == f"error: {cause}\n"


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (("workload", "greedy"), "workload 'greedy' was not found in namespace default"),
        (("node", "n9"), "node 'n9' was not found"),
        (("token", "jt-9"), "token 'jt-9' was not found"),
    ],
)
def test_delete_reports_not_found_like_get(ctl: Ctl, fabric: Control, words: tuple[str, str], message: str) -> None:
    deleted, shown = ctl("delete", *words), ctl("get", *words)
    assert (deleted.code, shown.code) == (3, 3)
    assert deleted.err == f"error: {message}\n"
    assert shown.err.splitlines()[0] == f"error: {message}"
    assert ctl("delete", *words, "--ignore-not-found").code == 0
    if words[0] in ("workload", "node"):
        verb = "delete" if words[0] == "workload" else "remove"
        assert ctl(words[0], verb, words[1], "--ignore-not-found").code == 0


# names from other tools


@pytest.mark.parametrize(
    ("word", "meant"),
    [
        ("rs", "replicas"), ("alloc", "replica"),
        ("sts", "workload"), ("job", "workload"), ("nods", "nodes"),
    ],
)  # fmt: skip
def test_unknown_type_suggests_the_cloudless_equivalent(ctl: Ctl, word: str, meant: str) -> None:
    outcome = ctl("get", word)
    assert (outcome.code, outcome.err) == (2, f"error: unknown resource type {word!r}\nhint: did you mean {meant!r}?\n")


def test_a_task_may_mean_a_replica_or_a_task_of_a_workflow(ctl: Ctl) -> None:
    outcome = ctl("get", "task")
    assert outcome.code == 2
    assert outcome.err == (
        "error: unknown resource type 'task'\n"
        "hint: use `cloudlessctl task list` for forms and approvals, or `cloudlessctl get replicas` for containers\n"
    )


@pytest.mark.parametrize(
    "words",
    [
        ["describe", "replica", "replica/web-00000"], ["describe", "rep", "replicas/web-00000"],
        ["replica", "describe", "replica/web-00000"], ["describe", "replica", "web-00000", "replica/web-00000"],
    ],
)  # fmt: skip
def test_target_accepts_a_repeated_type(ctl: Ctl, fabric: Control, words: list[str]) -> None:
    assert ctl(*words).out.startswith("Name:            web-00000\n")


def test_a_name_of_another_type_is_refused(ctl: Ctl, fabric: Control) -> None:
    outcome = ctl("describe", "replica", "node/n1")
    assert (outcome.code, outcome.err.splitlines()[0]) == (2, "error: 'node/n1' is not of type replica")


@pytest.mark.parametrize("command", [["logs", "web"], ["exec", "web", "--", "true"]])
def test_replica_lookup_handles_a_workload_name(ctl: Ctl, fabric: Control, command: list[str]) -> None:
    outcome = ctl(*command)
    assert outcome.code == 2
    assert outcome.err.splitlines()[1].startswith(
        f"hint: `cloudlessctl {command[0]} workload/web` selects the workload"
    )
    assert "workload/web-" not in ctl("logs", "web-").err, "no workload of that name"


def test_missing_context_hint_explains_how_to_get_one(ctl: Ctl) -> None:
    ctl.config.unlink()
    for words in (["get", "nodes"], ["--context", "home", "get", "nodes"]):
        outcome = ctl(*words)
        assert outcome.code == 3
        assert "hint: make this computer a fabric with `cloudlessctl start`, or a server with" in outcome.err


def test_explain_accepts_a_kind_prefix(ctl: Ctl) -> None:
    assert ctl("explain", "workload.spec.containers").out == ctl("explain", "spec.containers").out
    assert ctl("explain", "workload").out == ctl("explain").out
    assert ctl("explain", "Workload.spec.nope").code == 3


def test_bare_dry_run_makes_no_api_call(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    file = tmp_path / "web.yaml"
    file.write_text(WEB)
    expected = "workload/web is well formed (client dry run)\n"
    assert ctl("apply", "--dry-run", "-f", str(file)).out == expected
    assert ctl("apply", "-f", str(file), "--dry-run").out == expected
    assert control.proxy.calls == []


# unknown commands


@pytest.mark.parametrize(
    ("words", "cause", "hint"),
    [
        (["cluster", "info"], "`cloudlessctl cluster` has no command 'info'", "did you mean `cloudlessctl cluster st"),
        (
            ["token", "rm", "x"],
            "`cloudlessctl token` has no command 'rm'",
            "did you mean `cloudlessctl node token revoke`?",
        ),
        (["node", "drian", "x"], "`cloudlessctl node` has no command 'drian'", "did you mean `cloudlessctl node dra"),
        (["token", "xyzzy"], "`cloudlessctl token` has no command 'xyzzy'", "its commands are create, list, revoke"),
        (["workflow", "run", "w"], "`cloudlessctl workflow` has no command 'run'", "`cloudlessctl run workflow/NAME`"),
        (["ps"], "there is no command 'ps'", "did you mean `cloudlessctl get replicas`?"),
        (["problems"], "there is no command 'problems'", "did you mean `cloudlessctl get problems`?"),
        (["xyzzy"], "there is no command 'xyzzy'", "see `cloudlessctl --help`"),
        (["patch", "web", "-p", "{}"], "`patch` is not supported in this version", "`cloudlessctl edit workload/"),
        (["job", "plan", "web.nomad"], "there is no command 'job plan'", "did you mean `cloudlessctl plan -f FILE`?"),
        (["job", "promote", "x"], "there is no command 'job promote'", "did you mean `cloudlessctl rollout promote`?"),
        (["job", "-detach", "revert"], "there is no command 'job revert'", "did you mean `cloudlessctl rollout undo`?"),
        (["job", "periodic", "force"], "there is no command 'job periodic'", "did you mean `cloudlessctl run NAME`?"),
        (["create", "job", "--from=cronjob/x"], "there is no command 'create job'",
         "did you mean `cloudlessctl run NAME`?"),
        (["create", "secret", "docker-registry", "x"], "there is no command 'create secret'",
         "did you mean `cloudlessctl secret create`?"),
        (["service", "rollback", "web"], "there is no command 'service rollback'",
         "did you mean `cloudlessctl rollout undo`?"),
        (["deployment", "promote", "1"], "there is no command 'deployment promote'",
         "did you mean `cloudlessctl rollout promote`?"),
        (["set", "image", "web"], "there is no command 'set image'", "did you mean `cloudlessctl edit workload/NAME`?"),
        (["rollback", "web"], "there is no command 'rollback'", "did you mean `cloudlessctl rollout undo`?"),
        (["undo", "web"], "there is no command 'undo'", "did you mean `cloudlessctl rollout undo`?"),
        (["promote", "web"], "there is no command 'promote'", "did you mean `cloudlessctl rollout promote`?"),
        (["rollout", "rollback", "web"], "`cloudlessctl rollout` has no command 'rollback'",
         "did you mean `cloudlessctl rollout undo`?"),
        (["rollout", "unpause", "web"], "`cloudlessctl rollout` has no command 'unpause'",
         "did you mean `cloudlessctl rollout resume`?"),
        (["trigger", "backup"], "there is no command 'trigger'", "did you mean `cloudlessctl run`?"),
        (["annotate", "web", "a=b"], "`annotate` is not supported in this version", "change the manifest's"),
        (["node", "promote", "n1"], "`cloudlessctl node` has no command 'promote'", "coordinators are not nodes: "),
        (["node", "demote", "n1"], "`cloudlessctl node` has no command 'demote'", "coordinators are not nodes: "),
        (["node", "update", "--availability", "drain", "n1"], "`cloudlessctl node` has no command 'update'",
         "`cloudlessctl drain NODE`"),
        (["node", "eligibility", "-disable", "n1"], "`cloudlessctl node` has no command 'eligibility'",
         "`cloudlessctl cordon NODE`"),
        (["node", "leave", "n1"], "`cloudlessctl node` has no command 'leave'", "its commands are accept, approve, "),
        (["top", "no"], "`cloudlessctl top` has no command 'no'", "did you mean `cloudlessctl top nodes`?"),
        (["config", "set-context", "--current", "--namespace=x"], "`cloudlessctl config` has no command 'set-context'",
         "did you mean `cloudlessctl config set-namespace`?"),
        (["replace", "-f", "x.yaml"], "there is no command 'replace'", "did you mean `cloudlessctl apply`?"),
        (["expose", "deployment", "web"], "there is no command 'expose'", "apply a Service manifest"),
        (["server", "members"], "there is no command 'server members'", "did you mean `cloudlessctl cluster status`?"),
        (["swarm", "join-token", "worker"], "there is no command 'swarm join-token'",
         "did you mean `cloudlessctl join`?"),
        (["monitor"], "there is no command 'monitor'", "see `cloudlessctl --help`"),
    ],
)  # fmt: skip
def test_unknown_command_suggests_the_closest(ctl: Ctl, words: list[str], cause: str, hint: str) -> None:
    outcome = ctl(*words)
    said = outcome.err.splitlines()
    assert (outcome.code, said[0]) == (2, f"error: {cause}")
    assert said[1].startswith(f"hint: {hint}")


@pytest.mark.parametrize(
    "command",
    ["annotate", "autoscale", "patch"],
)
def test_unsupported_command_is_reported_as_such(ctl: Ctl, command: str) -> None:
    outcome = ctl(*command.split(), "web")
    assert (outcome.code, outcome.err.splitlines()[0]) == (2, f"error: `{command}` is not supported in this version")


@pytest.mark.parametrize("words", [["delte"], ["dleete"], ["node", "remov"], ["config", "delete-contex"],
                                   ["user", "revok"], ["image", "prun"], ["cluster", "restor"]])  # fmt: skip
def test_destructive_command_is_never_suggested_by_spelling(ctl: Ctl, words: list[str]) -> None:
    """A similar spelling does not show intent, and users copy hints."""
    assert "did you mean" not in ctl(*words).err


def test_suggested_commands_exist() -> None:
    from cloudless.ctl.cli import suggestions
    from cloudless.ctl.cli.tree import TOP, Group, root

    def commands(group: Group) -> set[str]:
        found = set()
        context = typer.Context(group)
        for name in group.list_commands(context):
            command = group.get_command(context, name)
            found.add(name)
            if isinstance(command, Group):
                found |= {inner for below in commands(command) for inner in (below, f"{name} {below}")}
        return found

    known = commands(root) | {"get problems", "get replicas"}
    assert {word for words in suggestions._MEANT.values() for word in words} <= known
    for meant in (meant for words in suggestions._ELSEWHERE.values() for meant in words.values()):
        first, _, rest = meant.partition(" ")
        assert first in known
        if isinstance(root.get_command(typer.Context(root), first), Group):
            assert f"{first} {rest.split()[0]}" in known, meant
    for remedies in suggestions._INSTEAD.values():
        for word in (word for remedy in remedies.values() for word in re.findall("`cloudlessctl ([a-z-]+)", remedy)):
            assert word in TOP
    assert not set(suggestions._ELSEWHERE) & set(TOP)
    assert not set(suggestions._UNSUPPORTED) & set(TOP)


def test_a_completion_after_an_unknown_command_completes_to_nothing(ctl: Ctl) -> None:
    assert ctl.complete("clutser", "no-such") == []
    assert ctl.complete("config", "use") == ["use-context"]


def test_logs_rejects_previous_with_follow(ctl: Ctl, fabric: Control) -> None:
    outcome = ctl("logs", "-p", "-f", "web-00000")
    assert (outcome.code, outcome.err.splitlines()[0]) == (
        2,
        "error: cannot follow the logs of a previous run: omit -f or -p",
    )


def test_help_does_not_truncate_command_summaries(ctl: Ctl) -> None:
    from cloudless.ctl.cli.tree import TOP, Group, root

    for name in TOP:
        command = root.get_command(typer.Context(root), name)
        if isinstance(command, Group):
            listed = ctl(name, "--help").out.partition("Commands:")[2]
            assert "..." not in listed
            assert "…" not in listed
    shown = ctl("config", "--help").out
    assert [line.split()[0] for line in shown.splitlines() if line.startswith("  use")] == ["use-context"]
    assert ctl("config", "use", "test").out == "now using context 'test'\n"


# tables and descriptions


@pytest.fixture
def unreachable(fabric: Control) -> Control:
    """n2 is unreachable, and its replica was last reported as ready."""
    fabric.disconnect("n2")
    return fabric


def test_replica_on_an_unreachable_node_is_not_shown_as_ready(ctl: Ctl, unreachable: Control) -> None:
    rows = {line.split()[0]: line for line in ctl("get", "replicas").out.splitlines()[1:]}
    assert "Ready " in rows["web-00000"]
    assert "Unknown (node unreachable)" in rows["web-00001"]
    assert "Ready" not in rows["web-00001"]
    described = ctl("describe", "replica", "web-00001").out
    assert "Status:          Unknown (node unreachable); last reported: Ready\n" in described
    assert "Unknown (node unreachable)" in ctl("describe", "workload", "web").out
    assert "Unknown (node unreachable)" in ctl("describe", "node", "n2").out
    assert "Unknown" not in ctl("describe", "node", "n1").out
    assert ctl("get", "replica", "web-00001", "-o", "jsonpath={.status.phase}").out == "Ready\n", (
        "data output is unchanged"
    )


def test_get_replicas_works_without_permission_to_list_nodes(ctl: Ctl, unreachable: Control) -> None:
    unreachable.proxy.fail("ListNodes", PermissionDenied("your role holds in one namespace"))
    outcome = ctl("get", "replicas")
    assert (outcome.code, outcome.err) == (0, "")
    assert "Unknown" not in outcome.out


def test_get_lists_nodes_only_when_a_table_needs_them(ctl: Ctl, fabric: Control) -> None:
    def asked(*words: str) -> bool:
        fabric.proxy.calls.clear()
        assert ctl(*words).code == 0
        return "ListNodes" in [method for method, _, _ in fabric.proxy.calls]

    assert asked("get", "replicas")
    assert not asked("get", "replicas", "-o", "json")
    assert not asked("get", "workloads")
    fabric.apply(WEB.replace("labels: {app: web}", "namespace: batch").replace("replicas: 2", "type: job"))
    with fabric.replica("web-00002") as status:
        status.phase = types_pb2.REPLICA_PHASE_SUCCEEDED
    assert "Succeeded" in ctl("get", "replicas", "-n", "batch").out
    assert not asked("get", "replicas", "-n", "batch")


def test_get_separates_tables_with_a_blank_line(ctl: Ctl, fabric: Control) -> None:
    for words in (["get", "nodes,workloads"], ["get", "node/n1", "workload/web"]):
        first, blank, second = ctl(*words).out.partition("\n\n")
        assert (first[:4], blank, second[:4]) == ("NAME", "\n\n", "NAME")
    assert ctl("get", "wl,rep", "-n", "shop").out == "", "without a table, no separator is needed"
    assert "\n\n" not in ctl("get", "nodes,workloads", "-o", "name").out


def test_describe_workload_includes_replica_events(ctl: Ctl, fabric: Control) -> None:
    fabric.apply(WEB.replace("{name: web, labels", "{name: web-api, labels"))
    with fabric.replica("web-00001") as status:
        status.phase, status.reason = types_pb2.REPLICA_PHASE_FAILED, "OOMKilled"
    assert ctl("delete", "replica", "web-00001", "--ignore-not-found").code == 0
    assert "web-00001" not in fabric.replicas
    events = ctl("describe", "workload", "web").out.partition("Events:\n")[2].splitlines()
    assert [line.split(maxsplit=3)[1:] for line in events] == [
        ["TYPE", "OF", "DESCRIPTION"],
        ["workload.created", "web", "created"],
        ["scheduling.decision", "web-00000", "placed on n1: score 0.426, best of 2"],
        ["scheduling.decision", "web-00001", "placed on n2: score 0.426, best of 2"],
        ["replica.failed", "web-00001", "failed on n2: OOMKilled"],
        ["scheduling.reschedule", "web-00001", "stops on n2: Failed"],
        ["scheduling.decision", "web-00002", "placed on n1: score 0.424, best of 2"],
    ]


def test_quantities_are_formatted_consistently(ctl: Ctl, fabric: Control) -> None:
    def shown(reason: str) -> str:
        return "\n".join(placement(types_pb2.PlacementDecision(rejections=[{"reason": reason, "node_count": 3}])))

    assert "asks 640Gi, free at most 23.5Gi (3 nodes" in shown("asks 640Gi, free at most 24684092Ki")
    assert "asks 64, free at most 1.9, reserved 250m (3 nodes" in shown("asks 64, free at most 1900m, reserved 250m")
    fabric.apply(WEB.replace("image: nginx", "image: nginx, resources: {requests: {cpu: 250m}}"))
    with fabric.node("n1") as agent:
        agent.usage.cpu_millis = 1242
    assert "  cpu      4          250m       1.24\n" in ctl("describe", "node", "n1").out


def test_describe_node_labels_usage_as_device_wide(ctl: Ctl, fabric: Control) -> None:
    with fabric.node("n1") as agent:
        device = agent.device
        device.iops_class = "premium"
        device.runtimes.add(
            name="process", version="0.1.0", available=True, detail="without process.network, process.user"
        )
        device.runtimes.add(name="kata", available=False, detail="no /dev/kvm")
    out = ctl("describe", "node", "n1").out
    assert "Disk:            measured IOPS class premium\n" in out
    assert "DEVICE IN USE\n" in out
    assert "  process      yes         0.1.0     lacks process.network, process.user\n" in out
    assert "  kata         no          -         no /dev/kvm\n" in out


# events as they happen


def watch_events(ctl: Ctl, control: Control, *words: str, last: str) -> list[str]:
    """Collects the output of `events -w` until a line contains `last`."""
    seen, ended = threading.Event(), []

    class Recorder(io.StringIO):
        def write(self, text: str) -> int:
            written = super().write(text)
            if last in text:
                seen.set()
            return written

    before, sys.stdout = sys.stdout, (recorder := Recorder())
    try:
        thread = threading.Thread(target=lambda: ended.append(run(list(words), ctl.app())))
        thread.start()
        until(lambda: control.proxy.requests("WatchEvents"))
        control.emit("cluster.found", "node/n7", "connected")
        control.emit("cluster.lost", "node/n7", last)
        assert seen.wait(60)
    finally:
        control.proxy.fail("WatchEvents", PermissionDenied("enough"))
        control.proxy.end_watches()
        thread.join(60)
        sys.stdout = before
    return recorder.getvalue().splitlines()


def test_events_watch_keeps_its_column_widths(ctl: Ctl, fabric: Control) -> None:
    for number in range(15):
        fabric.emit("cluster.resized", "workload/default/web", f"scaled to {number}")
    header, *rows = watch_events(ctl, fabric, "events", "-w", last="the very last")
    assert header.split() == ctl("events").out.splitlines()[0].split()
    assert [row.split()[2] for row in rows] == ["cluster.resized"] * 10 + ["cluster.found", "cluster.lost"]
    assert len({row.index(row.split(maxsplit=4)[4]) for row in rows}) == 1, "the columns are aligned"
    fabric.proxy.calls.clear()
    rows = watch_events(ctl, fabric, "events", "-w", "--no-headers", "--limit", "2", last="the end")
    assert [row.split()[2] for row in rows] == ["cluster.found", "cluster.lost", "cluster.found", "cluster.lost"]


# exec and drain


@pytest.mark.parametrize(
    ("reason", "code"), [("CommandNotFound", 127), ("CommandNotExecutable", 126), ("BadContainer", 2)]
)
def test_exec_uses_shell_exit_codes_for_a_program_that_cannot_run(
    ctl: Ctl, fabric: Control, reason: str, code: int
) -> None:
    refusal = InvalidArgument("cannot execute nosuch", reason=reason, remedy="name an executable below /usr")
    fabric.proxy.fail("Exec", refusal)
    outcome = ctl("exec", "web-00000", "--", "nosuch")
    assert outcome.code == code
    assert outcome.err == "error: cannot execute nosuch\nhint: name an executable below /usr\n"


def test_drain_reports_replicas_that_were_not_rescheduled(ctl: Ctl, control: Control) -> None:
    """n2 has capacity for two of the three replicas on n1."""
    control.add_node("n1")
    control.apply(WEB.replace("replicas: 2", "replicas: 3").replace("nginx", "nginx, resources: {requests: {cpu: 1}}"))
    control.add_node("n2")
    with control.node("n2") as agent:
        agent.device.capacity.cpu_millis = 2000
    with control.node("n1") as agent:
        agent.stops = False
    outcome: list[Outcome] = []
    draining = threading.Thread(target=lambda: outcome.append(ctl("drain", "n1", "--timeout", "20s")))
    draining.start()
    until(lambda: "WatchReplicas" in control.proxy.answered)
    with control.node("n1") as agent:
        agent.stops = True
    control.advance(DRAIN_PATIENCE_MS)
    draining.join(60)
    assert [(o.code, o.out) for o in outcome] == [(1, "node/n1 draining\nnode/n1 drained, replicas moved: 2\n")]
    assert outcome[0].err == (
        "warning: stopped and not rescheduled: default/web (1); they start when a node has capacity\n"
    )


def test_events_watch_resumes_in_the_middle_of_a_log_entry(ctl: Ctl, monkeypatch: pytest.MonkeyPatch) -> None:
    asked = []

    def follow(client: object, method: object, request: Any, **more: object) -> Iterator[Any]:
        for sequence in (0, 1):
            event = types_pb2.Event(index=60, sequence=sequence, type="node.ready", resource="node/n7")
            yield control_pb2.WatchEventsResponse(event=event)
            asked.append(request(60))
        asked.append(request(59))

    monkeypatch.setattr(watch, "follow", follow)
    query = Query(namespace="", all_namespaces=True)
    watch_events_of(ctl.app(), query, 50, shown=(), format="name")
    assert [(r.from_index, r.HasField("from_sequence"), r.from_sequence) for r in asked] == [
        (60, True, 0),
        (60, True, 1),
        (59, False, 0),
    ]
