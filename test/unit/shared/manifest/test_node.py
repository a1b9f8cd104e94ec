"""Node manifests set labels and taints, and keep those that they do not list."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudless.api.v1 import spec_pb2, types_pb2
from cloudless.coordinator.rpc.access import Scope
from cloudless.coordinator.rpc.registry import METHODS
from cloudless.core.model import Role
from cloudless.errors import PermissionDenied
from cloudless.manifest import Source, parse
from cloudless.manifest.encode import node_manifest, to_yaml
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl

EXAMPLE = Path(__file__).parents[4] / "config" / "examples" / "nodes" / "pi-1.yaml"
HEAD = "apiVersion: cloudless.dev/v1\nkind: Node\n"


@pytest.mark.parametrize(
    ("text", "problem"),
    [
        ("metadata: {name: a}\n", ""),
        ("metadata: {name: a, labels: {b: c}}\nspec: {taints: [{key: b, effect: NoExecute}]}\n", ""),
        ("metadata: {labels: {b: c}}\n", "metadata.name: a name is required"),
        ("metadata: {name: a, namespace: b}\n", "metadata.namespace: nodes are not namespaced"),
        ("metadata: {name: a, annotations: {b: c}}\n", "metadata.annotations: a node has no annotations"),
        ("metadata: {name: a, labels: {b: '/'}}\n", "metadata.labels.b: "),
        ("metadata: {name: a}\nspec: {taints: [{key: b}]}\n", "spec.taints[0]: b= is not a valid taint"),
        ("metadata: {name: a}\nspec: {taints: [{key: b, effect: Never}]}\n", "'Never' is not one of NoSchedule"),
        (
            "metadata: {name: a}\nspec: {taints: [{key: b, effect: NoExecute}, {key: b, value: c, effect: NoExecute}]}",
            "spec.taints: b:NoExecute is listed 2 times",
        ),
        ("metadata: {name: a}\nspec: {unschedulable: true}\n", "use cloudlessctl cordon"),
        ("metadata: {name: a}\nspec: {limits: {cpu: 1}}\n", "the device's owner sets them there"),
        ("metadata: {name: a}\nspec: {labels: {b: c}}\n", "spec.labels: unknown field 'labels'"),
    ],
)
def test_each_mistake_is_one_problem(text: str, problem: str) -> None:
    found = [str(each) for each in parse([Source("n.yaml", HEAD + text)]).problems]
    assert len(found) == bool(problem)
    assert not problem or problem in found[0]


def test_an_encoded_node_manifest_decodes_to_the_same_spec() -> None:
    (node,) = parse([Source("n.yaml", EXAMPLE.read_bytes())]).nodes
    (again,) = parse([Source("n.yaml", to_yaml(node_manifest(node.metadata, node.spec)))]).nodes
    assert (again.metadata, again.spec) == (node.metadata, node.spec)


def test_a_namespace_need_not_be_created() -> None:
    parsed = parse([Source("n.yaml", "apiVersion: cloudless.dev/v1\nkind: Namespace\nmetadata: {name: team}\n")])
    assert (parsed.problems, parsed.manifests, parsed.others) == ((), (), ())


def test_apply_changes_only_the_listed_labels_and_taints(ctl: Ctl, control: Control) -> None:
    battery = types_pb2.Taint(key="battery", effect=spec_pb2.TAINT_EFFECT_NO_SCHEDULE)
    control.add_node("pi-1", labels={"room": "cellar", "rack": "r1"}, taints=[battery])
    shown = ctl("diff", "-f", str(EXAMPLE))
    assert shown.code == 1
    assert {"-    room: cellar", "+    room: attic", "+    - key: slow"} <= set(shown.out.splitlines())
    assert "rack" not in shown.out
    assert ctl("apply", "-f", str(EXAMPLE), "--dry-run=server").out == "node/pi-1 configured (server dry run)\n"
    assert control.nodes["pi-1"].node.labels["room"] == "cellar"
    assert ctl("apply", "-f", str(EXAMPLE)).out == "node/pi-1 configured\n"
    node = control.nodes["pi-1"].node
    assert dict(node.labels) == {"room": "attic", "rack": "r1", "disk": "ssd"}
    assert {taint.key for taint in node.taints} == {"battery", "slow"}
    assert ctl("apply", "-f", str(EXAMPLE)).out == "node/pi-1 unchanged\n"
    assert ctl("diff", "-f", str(EXAMPLE)).code == 0


def test_a_manifest_for_an_unknown_node_is_refused(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    """A node whose name merely has this prefix does not match, and nothing else in the files is applied."""
    control.add_node("pi-10")
    both = tmp_path / "both.yaml"
    both.write_text(EXAMPLE.read_text() + "---\n" + (EXAMPLE.parents[1] / "services" / "web.yaml").read_text())
    refused = ctl("apply", "-f", str(both))
    assert refused.code == 3
    assert f"{both}:5: there is no node pi-1; nothing was applied" in refused.err
    assert "cloudlessctl join" in refused.err
    assert not any(method.startswith(("Put", "Update")) for method, _, _ in control.proxy.calls)


@pytest.mark.parametrize("others", [["ab-1"], ["ab-1", "ab-2"]])
def test_a_manifest_names_a_node_exactly(ctl: Ctl, control: Control, others: list[str]) -> None:
    """This holds however many names share the prefix."""
    for name in others:
        control.add_node(name)
    text = f"{HEAD}metadata: {{name: ab, labels: {{room: attic}}}}\n".encode()
    refused = ctl("apply", "-f", "-", stdin=text)
    assert refused.code == 3
    assert refused.err.startswith("error: stdin:1: there is no node ab; nothing was applied\nhint: a device becomes")
    shown = ctl("diff", "-f", "-", stdin=text)
    assert shown.code == 3
    assert shown.err.startswith("error: stdin:1: there is no node ab\n")
    assert not any(control.nodes[name].node.labels for name in others)


def test_the_order_of_taints_is_ignored(ctl: Ctl, control: Control) -> None:
    """The fabric sorts them, a manifest does not."""
    control.add_node("pi-1")
    taints = "[{key: slow, effect: PreferNoSchedule}, {key: battery, effect: NoSchedule}]"
    text = f"{HEAD}metadata: {{name: pi-1}}\nspec: {{taints: {taints}}}\n"
    assert ctl("apply", "-f", "-", stdin=text.encode()).code == 0
    assert [taint.key for taint in control.nodes["pi-1"].node.taints] == ["battery", "slow"]
    same = ctl("diff", "-f", "-", stdin=text.encode())
    assert (same.code, same.out) == (0, "")
    other = ctl("diff", "-f", "-", stdin=text.replace("key: slow,", "key: slow, value: very,").encode())
    assert [line for line in other.out.splitlines()[2:] if line[0] in "+-"] == ["+      value: very"]


WORKLOAD = """---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web}
spec:
  containers: [{name: web, image: nginx}]
  placement: {tolerations: [{key: maintenance, operator: Exists}]}
"""
TAINTED = f"""{HEAD}metadata: {{name: pi-1, labels: {{room: attic}}}}
spec: {{taints: [{{key: maintenance, effect: NoExecute}}, {{key: slow, effect: NoSchedule}}]}}
{WORKLOAD}"""


def test_tolerations_are_applied_before_an_evicting_taint(ctl: Ctl, control: Control) -> None:
    """Taints that only keep new replicas away are applied before the workloads."""
    control.add_node("pi-1")
    assert ctl("apply", "-f", "-", stdin=TAINTED.encode()).out == "node/pi-1 configured\nworkload/web created\n"
    writes = [(method, request) for method, request, _ in control.proxy.calls if method.startswith(("Update", "Apply"))]
    assert [method for method, _ in writes] == ["UpdateNode", "ApplyWorkloads", "UpdateNode"]
    first, last = writes[0][1], writes[2][1]
    assert (dict(first.set_labels), [taint.key for taint in first.set_taints]) == ({"room": "attic"}, ["slow"])
    assert (dict(last.set_labels), [taint.key for taint in last.set_taints]) == ({}, ["maintenance"])


def test_no_replica_is_evicted_if_a_workload_is_refused(ctl: Ctl, control: Control) -> None:
    control.add_node("pi-1", labels={"room": "attic"})
    policy = "kind: Policy, metadata: {name: mine}, spec: {rules: [{name: a, effect: deny, images: {tags: [latest]}}]}"
    assert ctl("apply", "-f", "-", stdin=f"{{apiVersion: cloudless.dev/v1, {policy}}}".encode()).code == 0
    refused = ctl("apply", "-f", "-", stdin=TAINTED.encode())
    assert (refused.code, refused.out) == (4, "node/pi-1 configured\n")
    assert (
        "node/pi-1 gets its taint maintenance:NoExecute once the workloads applied with it are accepted" in refused.err
    )
    assert [taint.key for taint in control.nodes["pi-1"].node.taints] == ["slow"]


def test_workload_results_are_reported_when_the_node_is_then_refused(ctl: Ctl, control: Control) -> None:
    control.add_node("pi-1")
    text = f"{HEAD}metadata: {{name: pi-1}}\nspec: {{taints: [{{key: maintenance, effect: NoExecute}}]}}\n{WORKLOAD}"
    control.proxy.fail("UpdateNode", PermissionDenied("user/ann needs role admin", remedy="ask an administrator"))
    refused = ctl("apply", "-f", "-", stdin=text.encode())
    assert (refused.code, refused.out) == (4, "workload/web created\n")
    assert refused.err == "error: node/pi-1: user/ann needs role admin\nhint: ask an administrator\n"


@pytest.mark.parametrize(
    ("role", "namespace"),
    [(Role.VIEWER, "*"), (Role.OPERATOR, "*"), (Role.ADMIN, "shop")],
)
def test_a_server_dry_run_checks_permissions_as_apply_does(
    ctl: Ctl, control: Control, role: Role, namespace: str
) -> None:
    control.add_node("pi-1")
    control.act_as("ann", (role, namespace), (Role.VIEWER, "*"))
    refused = ctl("apply", "-f", str(EXAMPLE), "--dry-run=server")
    assert (refused.code, refused.out) == (4, "")
    assert refused.err == (
        "error: changing nodes needs role admin in every namespace (*)\nhint: ask an administrator for the role\n"
    )
    slow = types_pb2.Taint(key="slow", effect=spec_pb2.TAINT_EFFECT_PREFER_NO_SCHEDULE)
    control.call("Node", "UpdateNode", id="pi-1", set_labels={"disk": "ssd", "room": "attic"}, set_taints=[slow])
    assert ctl("apply", "-f", str(EXAMPLE), "--dry-run=server").out == "node/pi-1 unchanged (server dry run)\n"


def test_the_roles_that_may_change_nodes_match_the_coordinators() -> None:
    rule = METHODS["/cloudless.api.v1.NodeService/UpdateNode"].access
    assert (rule.role, rule.scope) == (Role.ADMIN, Scope.CLUSTER)


def test_a_taint_replaces_the_one_of_its_key_and_effect(ctl: Ctl, control: Control) -> None:
    control.add_node("pi-1", taints=[types_pb2.Taint(key="slow", effect=spec_pb2.TAINT_EFFECT_NO_SCHEDULE)])
    taints = (
        "[{key: slow, effect: NoExecute}, {key: slow, value: very, effect: NoSchedule}, {key: a, effect: NoExecute}]"
    )
    ctl("apply", "-f", "-", stdin=f"{HEAD}metadata: {{name: pi-1}}\nspec: {{taints: {taints}}}\n".encode())
    assert [(taint.key, taint.value, taint.effect) for taint in control.nodes["pi-1"].node.taints] == [
        ("a", "", spec_pb2.TAINT_EFFECT_NO_EXECUTE),
        ("slow", "", spec_pb2.TAINT_EFFECT_NO_EXECUTE),
        ("slow", "very", spec_pb2.TAINT_EFFECT_NO_SCHEDULE),
    ]


def test_deleting_a_manifest_does_not_remove_the_node(ctl: Ctl, control: Control) -> None:
    control.add_node("pi-1")
    answer = ctl("delete", "-f", str(EXAMPLE))
    assert (answer.code, answer.out) == (0, "")
    assert "node/pi-1 stays" in answer.err
    assert "pi-1" in control.nodes
