"""Commands that change existing resources: `diff`, `edit` and `label`."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl

WEB = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: web, labels: {app: web}}
spec:
  replicas: 2
  containers: [{name: web, image: nginx}]
"""


@pytest.fixture
def fabric(control: Control) -> Control:
    control.add_node("n1", zone="a", labels={"disk": "hdd"})
    return control


@pytest.fixture
def ctl(fabric: Control, tmp_path: Path) -> Ctl:
    ctl = Ctl(fabric, tmp_path)
    assert ctl("apply", "-f", "-", stdin=WEB.encode()).code == 0
    return ctl


def editor(ctl: Ctl, tmp_path: Path, program: str) -> None:
    """An editor in Python, which receives the file's `text` and replaces it."""
    path = tmp_path / "editor.py"
    path.write_text(f"import sys\ntext = open(sys.argv[1]).read()\n{program}\nopen(sys.argv[1], 'w').write(text)\n")
    ctl.environment["EDITOR"] = f"{sys.executable} {path}"


def test_diff_shows_what_an_apply_would_change(ctl: Ctl) -> None:
    same = ctl("diff", "-f", "-", stdin=WEB.encode())
    assert (same.code, same.out) == (0, "")
    more = ctl("diff", "-f", "-", stdin=WEB.replace("replicas: 2", "replicas: 3").encode())
    assert more.code == 1
    assert "--- workload/web now\n+++ workload/web in stdin\n" in more.out
    assert [line for line in more.out.splitlines()[2:] if line[0] in "+-"] == ["-  replicas: 2", "+  replicas: 3"]
    new = ctl("diff", "-f", "-", stdin=WEB.replace("name: web, l", "name: new, l").encode())
    assert new.code == 1
    assert all(line.startswith("+") for line in new.out.splitlines()[3:])


def test_diff_ignores_the_earlier_default_of_offline_grace(ctl: Ctl, fabric: Control) -> None:
    fabric.apply(WEB + "  disruption: {offlineGrace: 30s}\n")
    assert fabric.workloads["default", "web"].spec.disruption.offline_grace_ms == 30_000
    same = ctl("diff", "-f", "-", stdin=WEB.encode())
    assert (same.code, same.out) == (0, "")


def test_diff_ignores_label_order(ctl: Ctl) -> None:
    for labels in ("app: web, tier: front", "tier: front, app: web"):
        text = WEB.replace("app: web", labels).encode()
        assert ctl("apply", "-f", "-", stdin=text).code == 0
        for other in (text, WEB.replace("app: web", "tier: front, app: web").encode()):
            same = ctl("diff", "-f", "-", stdin=other)
            assert (same.code, same.out) == (0, "")


def test_edit_writes_back_what_was_saved(ctl: Ctl, fabric: Control, tmp_path: Path) -> None:
    editor(ctl, tmp_path, "pass")
    assert ctl("edit", "workload/web").out == "workload/web unchanged\n"
    editor(ctl, tmp_path, "text = text.replace('replicas: 2', 'replicas: 5')")
    assert ctl("edit", "workload", "web").out == "workload/web configured\n"
    assert fabric.workloads["default", "web"].spec.replicas == 5


def test_edit_leaves_interrupts_to_the_editor(ctl: Ctl, tmp_path: Path) -> None:
    """Both processes get the signal, and in vi it only cancels the current input."""
    interrupt = "import os, signal; os.kill(os.getppid(), signal.SIGINT)"
    editor(ctl, tmp_path, f"{interrupt}; text = text.replace('replicas: 2', 'replicas: 3')")
    edited = ctl("edit", "workload/web")
    assert (edited.code, edited.out) == (0, "workload/web configured\n")


def test_edit_saves_rejected_changes_to_a_file(ctl: Ctl, fabric: Control, tmp_path: Path) -> None:
    editor(ctl, tmp_path, "text = text.replace('replicas: 2', 'replicas: many')")
    refused = ctl("edit", "workload/web")
    assert refused.code == 2
    assert "spec.replicas" in refused.err
    kept = Path(next(line.split()[-1] for line in refused.err.splitlines() if "your changes are in" in line))
    assert "replicas: many" in kept.read_text()
    kept.unlink()
    editor(ctl, tmp_path, "text = text.replace('name: web', 'name: other', 1)")
    renamed = ctl("edit", "workload/web")
    assert "the manifest no longer describes workload/web" in renamed.err
    Path(next(line.split()[-1] for line in renamed.err.splitlines() if "your changes are in" in line)).unlink()
    assert fabric.workloads["default", "web"].spec.replicas == 2


@pytest.mark.parametrize("kind", ["Node", "Namespace", "Service"])
def test_edit_rejects_additional_documents(ctl: Ctl, fabric: Control, tmp_path: Path, kind: str) -> None:
    more = f"---\napiVersion: cloudless.dev/v1\nkind: {kind}\nmetadata: {{name: n1, labels: {{disk: ssd}}}}\n"
    more += "spec: {workload: web, ports: [{port: 80}]}\n" if kind == "Service" else ""
    editor(ctl, tmp_path, f"text = text.replace('replicas: 2', 'replicas: 5') + {more!r}")
    refused = ctl("edit", "workload/web")
    assert refused.code == 2
    assert f"the file has other resources besides workload/web: {kind.lower()}/n1" in refused.err
    Path(next(line.split()[-1] for line in refused.err.splitlines() if "your changes are in" in line)).unlink()
    assert fabric.workloads["default", "web"].spec.replicas == 2


def test_edit_does_not_overwrite_a_concurrent_change(
    ctl: Ctl, fabric: Control, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def changes(text: str, _environment: object, *, suffix: str) -> str:
        fabric.apply(WEB.replace("nginx", "nginx:2"))
        return text.replace("replicas: 2", "replicas: 5")

    monkeypatch.setattr("cloudless.ctl.terminal.editor.edit", changes)
    refused = ctl("edit", "workload/web")
    assert "hint: read it again and repeat the change" in refused.err
    assert fabric.workloads["default", "web"].spec.replicas == 2
    Path(next(line.split()[-1] for line in refused.err.splitlines() if "your changes are in" in line)).unlink()


def test_labels_are_set_and_removed(ctl: Ctl, fabric: Control) -> None:
    assert ctl("label", "workload/web", "tier=front", "app-").out == "workload/web labelled\n"
    assert dict(fabric.workloads["default", "web"].metadata.labels) == {"tier": "front"}
    assert ctl("label", "node", "n1", "disk=ssd").out == "node/n1 labelled\n"
    assert ctl("label", "workload/web").code == 2
    assert ctl("label", "replica/x", "a=b").code == 2


def test_edit_rejects_types_without_a_manifest(ctl: Ctl) -> None:
    assert "has no editable manifest" in ctl("edit", "node/n1").err
