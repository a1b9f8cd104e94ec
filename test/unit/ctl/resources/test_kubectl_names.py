"""What kubectl users type: `get all`, `pods` and `deployments`."""

from __future__ import annotations

import json

import pytest
import yaml

from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl

SHOP = b"""\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web, labels: {app: web}}
spec: {replicas: 1, containers: [{name: main, image: nginx}]}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {name: front}
spec: {workload: web, ports: [{port: 80}]}
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: db, namespace: data}
spec: {replicas: 1, containers: [{name: main, image: postgres}]}
"""


@pytest.fixture(autouse=True)
def _shop(ctl: Ctl, control: Control) -> None:
    control.add_node("n1")
    assert ctl("apply", "-f", "-", stdin=SHOP).code == 0


def columns(text: str, count: int = 1) -> list[str]:
    return [" ".join(line.split()[:count]) for line in text.splitlines()]


def test_get_all_prints_a_table_for_each_type_with_typed_names(ctl: Ctl) -> None:
    shown = ctl("get", "all")
    assert (shown.code, shown.err) == (0, "")
    assert columns(shown.out) == ["NAME", "workload/web", "", "NAME", "replica/web-00000", "", "NAME", "service/front"]


def test_get_all_spans_namespaces_and_selects_by_label(ctl: Ctl) -> None:
    everywhere = columns(ctl("get", "all", "-A").out, 2)
    assert {"NAMESPACE NAME", "data workload/db", "data replica/db-00000", "default service/front"} <= set(everywhere)
    selected = ctl("get", "all", "-l", "app=web", "-o", "name")
    assert selected.out == "workload/web\nreplica/web-00000\n"


def test_get_all_mentions_empty_types_only_if_all_are_empty(ctl: Ctl) -> None:
    assert ctl("get", "all", "-n", "data").err == ""
    empty = ctl("get", "all", "-n", "void")
    assert (empty.code, empty.out, empty.err) == (0, "", "no resources in namespace void\n")


def test_get_all_prints_one_list(ctl: Ctl) -> None:
    listed = json.loads(ctl("get", "all", "-o", "json").out)
    assert listed["kind"] == "List"
    assert [item["kind"] for item in listed["items"]] == ["Workload", "Replica", "Service"]
    assert yaml.safe_load(ctl("get", "all", "-o", "yaml").out) == listed


def test_all_combines_with_other_types_without_repeating_one(ctl: Ctl) -> None:
    names = ctl("get", "all,pods,nodes", "-o", "name").out.split()
    assert names == ["workload/web", "replica/web-00000", "service/front", "node/n1"]


@pytest.mark.parametrize("words", ["get all -w", "get all web", "delete all --all", "describe all"])
def test_type_all_is_only_for_listing(ctl: Ctl, control: Control, words: str) -> None:
    assert ctl(*words.split()).code == 2
    assert len(control.workloads) == 2


@pytest.mark.parametrize(
    ("plural", "name", "aliases"),
    [("replicas", "web-00000", "pods pod po"), ("workloads", "web", "deployments deployment deploy")],
)
def test_aliases_name_the_same_resources(ctl: Ctl, plural: str, name: str, aliases: str) -> None:
    expected = f"{plural[:-1]}/{name}\n"
    for alias in aliases.split():
        assert ctl("get", alias, "-o", "name").out == expected
        assert ctl("get", f"{alias}/{name}", "-o", "name").out == expected
        assert ctl.complete("describe", alias, "we") == [name]
        assert ctl.complete("get", f"{alias}/we") == [f"{alias}/{name}"]


def test_aliases_are_completed(ctl: Ctl) -> None:
    assert ctl.complete("get", "dep") == ["deployments", "deployment", "deploy"]
    assert "pods" in ctl.complete("get", "pod")
    assert ctl.complete("get", "al") == ["all"]
    assert ctl.complete("delete", "al") == []


def test_other_commands_accept_the_aliases(ctl: Ctl, control: Control) -> None:
    control.script.logs["web-00000"] = b"hello\n"
    assert "hello" in ctl("logs", "deploy/web").out
    assert "hello" in ctl("logs", "pod/web-00000").out
    assert ctl("scale", "deployment", "web", "--replicas", "2").out == "workload/web scaled to 2\n"
    assert ctl("scale", "deploy/web", "--replicas", "3").out == "workload/web scaled to 3\n"
    assert ctl("rollout", "restart", "deployment", "web").out == ctl("rollout", "restart", "web").out
    assert ctl("explain", "deployment.spec.replicas").out == ctl("explain", "spec.replicas").out
    assert ctl("top", "pods", "--help").out.splitlines()[2] == ctl("top", "replicas", "--help").out.splitlines()[2]
    assert ctl("delete", "deploy", "web").out == "workload/web deleted\n"
