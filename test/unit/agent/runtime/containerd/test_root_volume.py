"""Which of an image's files a container gets when its root is a volume."""

from types import SimpleNamespace

import pytest

from cloudless.agent.runtime.containerd.volumes import root_volume
from cloudless.agent.runtime.containerd.volumes.rootfs import RootFilesystem
from cloudless.core.spec_schema import spec_schema_of
from cloudless.errors import InvalidArgument
from cloudless.manifest import Source, parse


def layout(root, files, links=(), *, own=(), others=()):
    for name in files:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).mkdir() if name.endswith("/") else (root / name).touch()
    for name, target in dict(links).items():
        (root / name).symlink_to(target)
    return root_volume.layout_of(RootFilesystem([SimpleNamespace(type="bind", source=root)]), own=own, others=others)


def test_the_official_images_packages_stay_in_a_shared_home_and_its_project_is_hidden(tmp_path):
    files = ("home/airflow/.local/lib", "opt/airflow/dags/a.py", "opt/tool/x", "etc/passwd", "data/", "proc/", "srv/x")
    found = layout(tmp_path, files, own=("/home/airflow", "/opt/airflow"), others=("/srv",))
    assert sorted(found.of_image) == ["/etc", "/home/airflow/.local", "/opt/tool"]
    assert {"/data", "/opt", "/var/lib"} <= set(found.directories)


def test_a_link_leads_to_the_image_or_to_the_volume_that_has_its_target(tmp_path):
    links = {"bin": "usr/bin", "input": "/opt/airflow/data", "var/run": "/run", "gone": "/absent", "up": "../../etc"}
    links |= {"kernel": "/proc", "top": "/"}
    files = ("usr/bin/sh", "opt/airflow/data/a", "run/", "var/", "etc/passwd", "proc/")
    found = layout(tmp_path, files, links, own=("/opt/airflow",))
    assert found.of_image == {"/usr/bin": "/usr/bin", "/etc": "/etc", "/bin": "/usr/bin", "/up": "/etc"}
    assert found.aliases == {"/input": "/opt/airflow/data", "/var/run": "/run"}


def test_the_number_of_mounts_is_limited(tmp_path, monkeypatch):
    monkeypatch.setattr(root_volume, "ENTRIES_MAX", 2)
    assert layout(tmp_path, ("opt/a", "opt/b", "opt/c")).of_image == {"/opt": "/opt"}
    with pytest.raises(InvalidArgument, match="3 entries in /"):
        layout(tmp_path, ("a", "b"))


def parsed(volume, mount):
    container = f"{{name: m, image: i, volumeMounts: [{{name: v, mountPath: /, {mount}}}]}}"
    spec = f"{{volumes: [{{name: v, {volume}}}], containers: [{container}]}}"
    head = "apiVersion: cloudless.dev/v1, kind: Workload, metadata: {name: w}"
    return parse([Source("w.yaml", f"{{{head}, spec: {spec}}}")])


def test_only_a_writable_part_of_a_persistent_volume_can_be_the_root_and_older_agents_do_not_get_it():
    persistent = "persistent: {name: v}"
    for refused in (("ephemeral: {}", "subPath: a"), (persistent, ""), (persistent, "subPath: a, readOnly: true")):
        assert "is the root directory" in parsed(*refused).problems[0].message
    assert spec_schema_of(parsed(persistent, "subPath: a").documents[0].spec) == 19
