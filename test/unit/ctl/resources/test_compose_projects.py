"""Applying Compose files: which files form a project, and that one project does not replace another's resources."""

from __future__ import annotations

import json
from pathlib import Path
from unittest import mock

import pytest

from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl

SHOP = b"name: shop\nservices:\n  db: {image: 'postgres:16'}\n"
WIKI = b"name: wiki\nservices:\n  db: {image: 'mariadb:11'}\n"


@pytest.fixture
def control(control: Control) -> Control:
    control.add_node("n1")
    return control


def images(control: Control) -> dict[str, str]:
    return {"/".join(key): each.spec.containers[0].image for key, each in control.workloads.items()}


@pytest.mark.parametrize("words", [["apply"], ["apply", "--dry-run=server"], ["delete"]])
def test_the_workload_of_another_project_is_left_alone(control: Control, ctl: Ctl, words: list[str]) -> None:
    assert ctl("apply", "-f", "-", stdin=SHOP).code == 0
    outcome = ctl(*words, "-f", "-", stdin=WIKI)
    assert (outcome.code, outcome.out) == (1, "")
    done = "deleted" if words == ["delete"] else "applied"
    assert outcome.err.startswith(
        "error: stdin:3: workload/db in namespace default belongs to the Compose project 'shop', not 'wiki' "
        f"(also in conflict: service/db); nothing was {done}\n"
        "hint: give each project a namespace of its own, such as -n wiki; "
    )
    assert images(control) == {"default/db": "postgres:16"}


def test_waiting_reports_an_image_volume_that_is_not_persistent(control: Control, ctl: Ctl) -> None:
    assert "VOLUME" not in ctl("apply", "-f", "-", "--wait", stdin=SHOP).err
    message = "the image's VOLUME /data is erased with its replica, "
    message += "because no node that suits the workload has 1Gi of lent disk space free"
    with control.replica("db-00000") as status:
        status.containers[0].requested_volumes.append("/data")
    assert f"warning: workload/db: {message}" in ctl("apply", "-f", "-", "--wait", stdin=SHOP).err
    assert "VOLUME" not in ctl("apply", "-f", "-", "--wait", stdin=SHOP.replace(b":16", b":17")).err


def test_project_can_be_updated_or_applied_to_another_namespace(control: Control, ctl: Ctl) -> None:
    assert ctl("apply", "-f", "-", stdin=SHOP).code == 0
    assert ctl("apply", "-f", "-", stdin=SHOP.replace(b":16", b":17")).out.endswith("workload/db configured\n")
    assert ctl("-n", "wiki", "apply", "-f", "-", stdin=WIKI).code == 0
    assert images(control) == {"default/db": "postgres:17", "wiki/db": "mariadb:11"}
    assert ctl("delete", "-f", "-", stdin=SHOP).code == 0
    assert images(control) == {"wiki/db": "mariadb:11"}


@pytest.fixture
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    files = {
        "compose.yaml": "services: {web: {image: 'web:${TAG:-1}'}, tool: {image: t, profiles: [tools]}}",
        "compose.override.yaml": "services: {web: {image: 'web:dev'}}",
        "compose.prod.yaml": "services: {web: {image: 'web:prod'}}",
        "prometheus.yml": "scrape_configs: []",
        "extra.yaml": "{apiVersion: cloudless.dev/v1, kind: Secret, metadata: {name: s}, stringData: {a: b}}",
        "other.env": "TAG=2",
    }
    (tmp_path / "shop").mkdir()
    for name, text in files.items():
        (tmp_path / "shop" / name).write_text(text)
    monkeypatch.chdir(tmp_path / "shop")
    return tmp_path / "shop"


@pytest.mark.parametrize(
    ("words", "variables", "wanted", "note"),
    [
        (["-f", "."], {}, ["Secret", "web:dev"], "-f names them: compose.prod.yaml"),
        (["-f", "compose.yaml"], {"TAG": "3"}, ["web:3"], "does not read compose.override.yaml; to merge it, use -f ."),
        (["-f", "compose.yaml", "-f", "compose.prod.yaml"], {}, ["web:prod"], ""),
        ([], {"COMPOSE_FILE": "compose.yaml:compose.prod.yaml"}, ["web:prod"], ""),
        (["-f", "compose.yaml", "--profile", "tools", "--env-file", "other.env"], {}, ["web:2", "t"], ""),
    ],
)
@pytest.mark.usefixtures("project")
def test_apply_reads_only_the_project_files_of_a_directory(
    ctl: Ctl, words: list[str], variables: dict[str, str], wanted: list[str], note: str
) -> None:
    ctl.environment |= variables
    outcome = ctl("apply", "--dry-run=client", "-o", "json", *words)
    items = [each for each in json.loads(outcome.out)["items"] if each["kind"] != "Service"]
    assert [each["spec"]["containers"][0]["image"] if "spec" in each else each["kind"] for each in items] == wanted
    assert note in outcome.err


NATIVE = {
    "workload/db": "kind: Workload, metadata: {name: db}, spec: {containers: [{name: main, image: 'postgres:15'}]}",
    "service/db": "kind: Service, metadata: {name: db}, spec: {workload: other, ports: [{port: 80}]}",
}


@pytest.mark.parametrize("name", NATIVE)
@pytest.mark.parametrize("native_first", [True, False])
def test_a_project_and_a_native_resource_replace_each_other_only_on_request(
    ctl: Ctl, name: str, native_first: bool
) -> None:
    native = b"{apiVersion: cloudless.dev/v1, %s}" % NATIVE[name].encode()
    first, second = (native, SHOP) if native_first else (SHOP, native)
    assert ctl("apply", "-f", "-", stdin=first).code == 0
    before = ctl("get", "workloads,services", "-o", "json").out
    for verb in ("apply", "delete"):
        outcome = ctl(verb, "-f", "-", stdin=second)
        assert (outcome.code, f"{name} in namespace default" in outcome.err) == (1, True)
    assert ctl("get", "workloads,services", "-o", "json").out == before
    outcome = ctl("apply", "-f", "-", "--take-over", stdin=second)
    assert (outcome.code, f"warning: {name} " in outcome.err, f"{name} configured" in outcome.out) == (0, True, True)
    assert ctl("apply", "-f", "-", stdin=second).err == ""


def directory(path: Path, image: str = "db:1") -> str:
    path.mkdir(parents=True, exist_ok=True)
    (path / "compose.yaml").write_text(f"services: {{db: {{image: '{image}'}}}}")
    return str(path)


@pytest.mark.parametrize(("other", "name"), [("a/photos", "wiki"), ("b/wiki", "wiki")])
@pytest.mark.parametrize("verb", ["apply", "delete"])
def test_projects_in_two_directories_are_kept_apart(
    control: Control, ctl: Ctl, tmp_path: Path, other: str, name: str, verb: str
) -> None:
    assert ctl("apply", "-f", directory(tmp_path / "a/wiki")).code == 0
    outcome = ctl(verb, "-f", directory(tmp_path / other, "db:2"))
    assert (outcome.code, images(control)) == (1, {"default/db": "db:1"})
    assert f"add --project-name {name}" in outcome.err
    assert ctl(verb, "-f", str(tmp_path / other), "--project-name", name).code == 0


def test_a_directory_that_was_moved_or_is_linked_is_the_same_project(ctl: Ctl, tmp_path: Path) -> None:
    assert ctl("apply", "-f", directory(tmp_path / "a/wiki")).code == 0
    assert ctl("apply", "-f", directory(tmp_path / "a/wiki", "other:1")).err == ""
    (tmp_path / "a").rename(tmp_path / "b")
    outcome = ctl("apply", "-f", directory(tmp_path / "b/wiki", "other:2"))
    assert (outcome.code, "is assumed to be the same project" in outcome.err) == (0, True)
    (tmp_path / "link").symlink_to("b")
    assert ctl("apply", "-f", str(tmp_path / "link/wiki")).code == 0


def test_a_project_whose_directory_was_not_recorded_is_known_by_its_images(ctl: Ctl, tmp_path: Path) -> None:
    assert ctl("apply", "-f", directory(tmp_path / "a/wiki"), "--project-name", "wiki").code == 0
    outcome = ctl("apply", "-f", directory(tmp_path / "b/wiki", "other:1"))
    assert (outcome.code, "runs db:1, and may belong to another Compose project" in outcome.err) == (1, True)
    assert ctl("apply", "-f", directory(tmp_path / "a/wiki", "mirror.example/db:2")).code == 0


def test_a_project_with_data_keeps_its_name(ctl: Ctl, project: Path) -> None:
    text = b"services: {db: {image: 'db:1', volumes: [/data]}}"
    assert ctl("apply", "-f", "-", stdin=text).code == 0
    elsewhere = ("apply", "-f", "-", "--project-directory", str(project.parent))
    assert "if it is the same project, add --project-name shop" in ctl(*elsewhere, stdin=text).err
    assert ctl(*elsewhere, stdin=text).code == 1
    assert ctl(*elsewhere, "--project-name", "shop", stdin=text).code == 0


def test_the_user_is_told_that_a_service_keeps_the_defaults_of_an_earlier_release(ctl: Ctl) -> None:
    released = b"""{apiVersion: cloudless.dev/v1, kind: Workload,
      metadata: {name: db, labels: {com.docker.compose.service: db}},
      spec: {volumes: [{name: volume-0, ephemeral: {fromImage: true}}],
             containers: [{name: main, image: 'db:1', volumeMounts: [{name: volume-0, mountPath: /data}]}]}}"""
    text = b"services: {db: {image: 'db:1', volumes: [/data]}}"
    # The earlier release did not mark a Compose service to keep its image's volumes.
    with mock.patch("cloudless.coordinator.rpc.services.workload.workloads._gets_image_volumes", return_value=False):
        assert ctl("apply", "-f", "-", stdin=released).code == 0
    assert "defaults of an earlier release" in ctl("apply", "-f", "-", "--dry-run=server", stdin=text).err
    assert "earlier release" not in ctl("apply", "-f", "-", stdin=text.replace(b":1", b":2")).err


def mounting(*mounts: str, service: str = "db") -> bytes:
    services = {service: {"image": "db:1", "volumes": mounts}}
    volumes = {name: {"external": True} for name in "ab"}
    return json.dumps({"name": "shop", "services": services, "volumes": volumes}).encode()


@pytest.mark.parametrize(
    ("before", "after", "left"),
    [
        (["a:/data"], ["b:/data"], "volume/a"),
        (["a:/data"], [], "volume/a"),
        (["/data"], ["a:/data"], "-db-0"),
        (["/data"], ["/var/data"], "-db-0"),
        (["a:/data"], ["a:/var/data", "b:/more"], ""),
        (["/data"], ["/data", "a:/more"], ""),
    ],
)
def test_an_edit_that_leaves_a_volume_behind_names_it(ctl: Ctl, before: list[str], after: list[str], left: str) -> None:
    assert ctl("apply", "-f", "-", stdin=mounting(*before)).code == 0
    is_replaced = bool(left) and any(mount.endswith(":/data") for mount in after)
    assert ctl("apply", "-f", "-", "--dry-run=server", stdin=mounting(*after)).code == int(is_replaced)
    outcome = ctl("apply", "-f", "-", *["--erase-data"] * is_replaced, stdin=mounting(*after))
    assert (outcome.code, f"{left}, which has the data of /data" in outcome.err) == (0, bool(left)), outcome.err
    assert "no longer mounts" not in ctl("apply", "-f", "-", stdin=mounting(*after)).err


def test_a_renamed_service_runs_twice_on_one_volume_only_on_request(ctl: Ctl) -> None:
    assert ctl("apply", "-f", "-", stdin=mounting("a:/data")).code == 0
    for flags, code in (((), 1), (("--erase-data",), 0)):
        outcome = ctl("apply", "-f", "-", *flags, stdin=mounting("a:/data", service="postgres"))
        assert (outcome.code, "run the same program on volume/a" in outcome.err) == (code, True), outcome.err
        assert "cloudlessctl -n default delete workload/db service/db" in outcome.err


@pytest.mark.parametrize(
    ("mount", "command", "effect"),
    [("a:/data", b'"command": "other", ', "both use volume/a"), ("/data", b"", "does not get its data")],
)
def test_a_renamed_service_is_reported_to_run_twice(ctl: Ctl, mount: str, command: bytes, effect: str) -> None:
    assert ctl("apply", "-f", "-", stdin=mounting(mount)).code == 0
    renamed = mounting(mount, service="postgres").replace(b'"image"', command + b'"image"')
    outcome = ctl("apply", "-f", "-", stdin=renamed)
    if not command:  # it would start without its data
        assert (outcome.code, "{external: true, name: " in outcome.err) == (1, True), outcome.err
        outcome = ctl("apply", "-f", "-", "--erase-data", stdin=renamed)
    assert (outcome.code, effect in outcome.err) == (0, True), outcome.err
    assert "cloudlessctl -n default delete workload/db service/db" in outcome.err
    assert effect not in ctl("apply", "-f", "-", stdin=renamed).err


@pytest.mark.parametrize("verb", ["apply", "delete"])
def test_a_service_that_left_the_file_is_named_and_one_of_another_profile_is_not(ctl: Ctl, verb: str) -> None:
    kept = SHOP + b"  debug: {image: debug, profiles: [debug]}\n"
    assert ctl("apply", "-f", "-", "--profile", "debug", stdin=kept + b"  admin: {image: admin}\n").code == 0
    outcome = ctl(verb, "-f", "-", stdin=kept)
    assert (outcome.code, "debug" in outcome.err) == (0, False)
    assert "workload/admin is an orphan" in outcome.err
    assert "cloudlessctl -n default delete workload/admin service/admin" in outcome.err
