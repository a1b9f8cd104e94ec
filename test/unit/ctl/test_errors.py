"""cloudlessctl rejects likely mistakes in scripts: empty values, partial names and conflicting contexts."""

from __future__ import annotations

import dataclasses
from pathlib import Path

import filelock
import pytest

from cloudless import contexts
from cloudless.contexts import Context, Contexts
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl, context_of

WEB = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web, labels: {app: web}}
spec:
  replicas: 2
  containers: [{name: web, image: nginx, ports: [{name: http, containerPort: 80}]}]
"""


@pytest.fixture
def fabric(control: Control, ctl: Ctl) -> Control:
    """Two nodes, `web` with a replica on each."""
    control.add_node("laptop-9")
    control.add_node("n2")
    control.apply(WEB)
    return control


@pytest.mark.parametrize(
    "words",
    [
        "token create --ttl 0s",
        "user put ada --role viewer --ttl 0s",
        "cluster add c2 --ttl 0s",
        "secret token db --audience ci --ttl 0s",
        "network ping laptop-9 n2 --interval 0s",
    ],
)
def test_a_zero_duration_does_not_become_the_default(fabric: Control, ctl: Ctl, words: str) -> None:
    done = ctl(*words.split())
    assert (done.code, "must be more than 0" in done.err) == (2, True), done.err


# empty values, as from an unset variable in a script


@pytest.mark.parametrize("empty", ["", " "])
@pytest.mark.parametrize(
    ("words", "what"),
    [
        (["delete", "-f", "{}"], "-f"),
        (["delete", "-f", "web.yaml", "-f", "{}"], "-f"),
        (["apply", "--filename", "{}"], "-f"),
        (["delete", "workloads", "-l", "{}"], "-l"),
        (["delete", "workloads", "--all", "-n", "{}"], "-n"),
        (["-n", "{}", "delete", "workloads", "--all"], "-n"),
        (["--context", "{}", "delete", "workloads", "--all"], "--context"),
        (["workload", "delete", "{}"], "an argument"),
        (["delete", "node", "{}"], "an argument"),
        (["drain", "n2", "{}", "--no-wait"], "an argument"),
        (["image", "prune", "-l", "{}"], "-l"),
        (["image", "prune", "--node", "{}"], "--node"),
        (["token", "create", "--node", "{}"], "--node"),
        (["simulate", "--drop-node", "{}"], "--drop-node"),
        (["logs", "{}"], "an argument"),
        (["cluster", "restore", "x.backup", "--data-dir", "{}"], "--data-dir"),
    ],
)
def test_an_empty_value_never_means_everything(
    ctl: Ctl, control: Control, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, words: list[str], what: str,
    empty: str,
) -> None:  # fmt: skip
    monkeypatch.chdir(tmp_path)
    (tmp_path / "web.yaml").write_text(WEB)
    outcome = ctl(*(empty if word == "{}" else word for word in words))
    assert (outcome.code, outcome.out) == (2, "")
    assert outcome.err.startswith(f"error: {what} is empty\nhint: "), outcome.err
    assert control.proxy.calls == []


@pytest.mark.parametrize("words", [["doctor"], ["doctor", "--request-timeout", "soon"], ["config", "current-context"]])
def test_invalid_setting_is_reported_as_such(ctl: Ctl, control: Control, words: list[str]) -> None:
    ctl.environment["CLOUDLESS_REQUEST_TIMEOUT"] = "soon"
    refused = ctl(*words)
    assert (refused.code, refused.out, control.proxy.calls) == (2, "", [])
    assert refused.err.startswith("error: --request-timeout: 'soon' is not a duration")


def test_exec_accepts_empty_program_arguments(ctl: Ctl, fabric: Control) -> None:
    assert ctl("exec", "web-00000", "--", "printf", "", " ").code == 0


# nodes that are named inexactly


@pytest.mark.parametrize("name", ["lap", "laptop-10"])
def test_wait_for_drained_rejects_an_unknown_node(ctl: Ctl, fabric: Control, name: str) -> None:
    """`wait node/X --for drained && ssh X poweroff`"""
    assert ctl("cordon", "laptop-9").code == 0
    outcome = ctl("wait", f"node/{name}", "--for", "drained")
    assert (outcome.code, outcome.out) == (3, "")
    assert outcome.err.splitlines()[0] == f"error: node {name!r} was not found"


def test_node_name_prefix_suggests_the_full_name(ctl: Ctl, fabric: Control) -> None:
    for words in (["wait", "node/lap", "--for", "drained"], ["node", "approve", "lap"],
                  ["image", "prune", "--node", "lap"], ["image", "pull", "nginx", "--node", "lap"]):  # fmt: skip
        outcome = ctl(*words)
        assert outcome.code == 3
        assert outcome.err == "error: node 'lap' was not found\nhint: did you mean 'laptop-9'? Give its whole name\n"
    assert not fabric.tokens


def test_wait_for_drained_rejects_a_schedulable_node(ctl: Ctl, fabric: Control) -> None:
    assert ctl("scale", "web", "--replicas", "0").code == 0
    outcome = ctl("wait", "node/laptop-9", "--for", "drained")
    assert (outcome.code, outcome.out) == (1, "")
    assert outcome.err == (
        "error: node/laptop-9 is not being drained: it is schedulable\nhint: drain it: `cloudlessctl drain laptop-9`\n"
    )
    assert ctl("drain", "laptop-9", "--no-wait").code == 0
    assert ctl("wait", "node/laptop-9", "--for", "drained").out == "node/laptop-9 is drained\n"


@pytest.mark.parametrize("words", [["drain", "laptop-9"], ["wait", "node/laptop-9", "--for", "drained"]])
def test_wait_for_drained_never_reads_stale(ctl: Ctl, fabric: Control, words: list[str]) -> None:
    """A stale read could miss a replica that was just placed there."""
    assert ctl("scale", "web", "--replicas", "0").code == 0
    assert ctl("cordon", "laptop-9").code == 0
    assert ctl(*words, "--stale").code == 0
    asked = [
        metadata.get("cloudless-consistency") for method, _, metadata in fabric.proxy.calls if method == "WatchReplicas"
    ]
    assert asked == [None]


@pytest.mark.parametrize("timeout", ["1ms", "300ms"])
def test_a_node_that_has_not_joined_may_be_waited_for(ctl: Ctl, fabric: Control, timeout) -> None:
    late = ctl("wait", "node/lap", "--for", "ready", "--timeout", timeout)
    assert late.code == 6
    assert (
        late.err
        == "error: node/lap is not ready: no node of this name has joined\nhint: `cloudlessctl get nodes` lists them, "
        "`cloudlessctl describe node lap` shows details\n"
    )


# contexts


def of_another_fabric(control: Control) -> Context:
    """A context with the same name as `context_of`, as when two fabrics use the default trust domain."""
    pem = "-----BEGIN OTHER-----\n"
    return dataclasses.replace(context_of(control), certificate=pem, key=pem, bundle=pem)


def test_import_keeps_a_context_of_another_fabric(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    file, before = tmp_path / "admin.yaml", ctl.config.read_bytes()
    Contexts().merge(of_another_fabric(control)).save(file)
    for use in ([], ["--use"]):
        refused = ctl("config", "import", str(file), *use)
        assert (refused.code, refused.out) == (1, "")
        assert refused.err == (
            "error: the context 'test' already exists for another fabric\n"
            "hint: import it under another name with --name NAME; if the existing context is obsolete, "
            "first run `cloudlessctl config delete-context test`\n"
        )
        assert ctl.config.read_bytes() == before
    assert ctl("config", "import", str(file), "--name", "second").out == "context 'second' imported\n"
    assert [each.name for each in contexts.load(ctl.config).contexts] == ["test", "second"]
    assert ctl("config", "current-context").out == "test\n"


def test_concurrent_context_changes_are_both_kept(
    ctl: Ctl, control: Control, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """One change waits for the other, which never finishes in this test."""
    monkeypatch.setattr(contexts, "_LOCK_TIMEOUT_S", 0)
    file, before = tmp_path / "second.yaml", ctl.config.read_bytes()
    Contexts().merge(context_of(control, "second")).save(file)
    with filelock.FileLock(contexts.lock_path(ctl.config)):
        for words in (["import", str(file)], ["rename-context", "test", "home"], ["delete-context", "test"]):
            refused = ctl("config", *words)
            assert (refused.code, refused.out, ctl.config.read_bytes()) == (1, "", before)
            assert refused.err == f"error: {ctl.config} is locked by another command\nhint: try again in a moment\n"
    assert ctl("config", "import", str(file)).code == 0


def test_import_keeps_a_context_of_another_user(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    file = tmp_path / "ann.yaml"
    Contexts().merge(dataclasses.replace(context_of(control), name="ann@test", user="ann")).save(file)
    refused = ctl("config", "import", str(file), "--name", "test")
    assert (refused.code, refused.err.splitlines()[0]) == (
        1, "error: the context 'test' already exists for another user (admin)",
    )  # fmt: skip


def test_import_replaces_a_context_of_the_same_user(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    file, fresh = tmp_path / "admin.yaml", "-----BEGIN FRESH-----\n"
    own = context_of(control)
    # During a CA rotation, a fabric has two root certificates.
    newer = dataclasses.replace(own, certificate=fresh, key=fresh, bundle=fresh + own.bundle)
    Contexts().merge(newer).save(file)
    assert ctl("config", "import", str(file)).out == "context 'test' imported\n"
    assert contexts.load(ctl.config).contexts == (newer,)


def test_import_of_several_contexts_is_atomic(ctl: Ctl, control: Control, tmp_path: Path) -> None:
    file = tmp_path / "both.yaml"
    both = Contexts().merge(context_of(control, "third")).merge(of_another_fabric(control))
    both.save(file)
    refused = ctl("config", "import", str(file))
    assert (refused.code, refused.out) == (1, "")
    assert "hint: rename yours first: `cloudlessctl config rename-context test NAME`" in refused.err
    assert ctl("config", "rename-context", "test", "home").out == "context 'test' is now 'home'\n"
    assert ctl("config", "current-context").out == "home\n"
    assert ctl("config", "import", str(file)).out == "context 'third' imported\ncontext 'test' imported\n"
    taken = ctl("config", "rename-context", "home", "third")
    assert (taken.code, taken.err.splitlines()[0]) == (1, "error: the context 'third' already exists")
    assert ctl("config", "rename-context", "nope", "x").code == 3


# Kustomize directories


@pytest.mark.parametrize("name", ["kustomization.yaml", "kustomization.yml", "Kustomization"])
@pytest.mark.parametrize("command", ["apply", "delete", "diff"])
def test_kustomize_directory_is_rejected_with_a_hint(
    ctl: Ctl, control: Control, tmp_path: Path, command: str, name: str
) -> None:
    folder = tmp_path / "my site" / "overlay"
    folder.mkdir(parents=True)
    (folder / "web.yaml").write_text(WEB)
    (folder / name).write_text("resources: [web.yaml]\nnamePrefix: a-\n")
    expected = (
        f"error: {folder} is a Kustomize directory and must be built first\n"
        f"hint: kubectl kustomize '{folder}' | cloudlessctl {command} -f -\n"
    )
    for words in ([str(folder)], [str(folder / name)], [str(folder.parent), "-R"]):
        outcome = ctl(command, "-f", *words)
        assert (outcome.code, outcome.out, outcome.err) == (2, "", expected)
    assert control.proxy.calls == []


def test_manifest_url_is_rejected_with_a_curl_hint(ctl: Ctl) -> None:
    outcome = ctl("apply", "-f", "https://example.com/a b.yaml")
    assert (outcome.code, outcome.err) == (
        2,
        "error: manifests are read from files, directories and stdin, not from URLs\n"
        "hint: curl -fsSL 'https://example.com/a b.yaml' | cloudlessctl apply -f -\n",
    )
