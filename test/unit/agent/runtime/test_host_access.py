"""The owner's lists on the node: symbolic links, read-only entries, the agent's own data, and device files."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import yaml

from cloudless.agent.runtime.containerd.oci.devices import with_devices
from cloudless.agent.runtime.host_access import HostAccess
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.model import NodeGrant, OwnerTerms
from cloudless.core.spec import Device, WorkloadSpec
from cloudless.errors import FailedPrecondition


def allowing(*host_paths: str, devices: tuple[str, ...] = (), protected: tuple[Path, ...] = ()) -> HostAccess:
    access = HostAccess(protected)
    access.terms = lambda: OwnerTerms(host_paths=host_paths, devices=devices)
    return access


@pytest.fixture
def root(tmp_path: Path) -> Path:
    for name in ("shared/docs", "private", "agent"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "shared/out").symlink_to(tmp_path / "private")
    (tmp_path / "shared/in").symlink_to("docs")
    (tmp_path / "alias").symlink_to(tmp_path / "private")
    return tmp_path.resolve()


@pytest.mark.parametrize(
    ("entries", "path", "writes", "expected"),
    [
        (["shared"], "shared/in", True, "shared/docs"),
        (["shared"], "shared/new", True, "shared/new"),
        (["alias:ro"], "alias", False, "private"),
        ([".:ro", "shared"], "shared/docs", True, "shared/docs"),
    ],
)
def test_an_allowed_path_is_resolved(root, entries, path, writes, expected):
    access = allowing(*(f"{root}/{entry}".replace("/.:", ":") for entry in entries))
    assert access.path(f"{root}/{path}", writes=writes) == f"{root}/{expected}"


@pytest.mark.parametrize(
    ("entries", "path", "writes", "cause"),
    [
        ([], "shared", False, "not listed"),
        (["shared"], "shared-too", False, "not listed"),
        (["shared"], "shared/out", False, "is a link to"),
        (["shared", "shared/out:ro"], "shared/out", False, "is a link to"),  # a container may have planted the entry
        (["shared:ro"], "shared/docs", True, "reading only"),
        (["shared", "shared/docs:ro"], "shared", True, "contains"),
        (["shared", "shared/docs:ro"], "shared/in", True, "reading only"),
        ([":ro"], "agent/identity", False, "belongs to the agent"),
        ([":ro"], "", False, "belongs to the agent"),
    ],
)
def test_a_path_is_refused(root, entries, path, writes, cause):
    access = allowing(*(f"{root}/{entry}".replace("/:", ":") for entry in entries), protected=(root / "agent",))
    with pytest.raises(FailedPrecondition, match=cause):
        access.path(f"{root}/{path}".rstrip("/"), writes=writes)


def test_a_link_to_a_device_counts_only_where_no_container_could_plant_it(root):
    (root / "shared/tty").symlink_to("/dev/null")
    assert allowing(devices=(f"{root}/shared/*",)).device(f"{root}/shared/tty") == "/dev/null"
    with pytest.raises(FailedPrecondition, match="is a link to /dev/null"):
        allowing(f"{root}/shared", devices=(f"{root}/shared/*",)).device(f"{root}/shared/tty")


def edited(tmp_path: Path, *devices: Device) -> dict:
    spec = {
        "process": {"env": ["A=1", "B=1"], "user": {"uid": 7, "gid": 8, "additionalGids": [8]}},
        "mounts": [{"destination": "/usr/lib/x/data"}],
        "linux": {"resources": {"devices": [{"allow": False, "access": "rwm"}]}},
    }
    access = allowing(devices=("/dev/null", f"{tmp_path}/*", "example.com/gpu=*"))
    return with_devices(spec, devices, access=access, cdi_dirs=[tmp_path / "etc", tmp_path / "run"])


def write_cdi(path: Path, devices: dict[str, dict], **common) -> None:
    listed = [{"name": name, "containerEdits": edits} for name, edits in devices.items()]
    document = {"cdiVersion": "0.7.0", "kind": "example.com/gpu", "devices": listed, "containerEdits": common}
    path.parent.mkdir(exist_ok=True)
    path.write_text(json.dumps(document) if path.suffix == ".json" else yaml.safe_dump(document))


def test_a_device_file_gets_a_node_and_a_rule(tmp_path):
    linux = edited(tmp_path, Device("/dev/null", "/dev/sink", "w"))["linux"]
    assert [(d["path"], d["type"], d["major"], d["minor"]) for d in linux["devices"]] == [("/dev/sink", "c", 1, 3)]
    assert linux["resources"]["devices"][1:] == [{"allow": True, "type": "c", "major": 1, "minor": 3, "access": "w"}]


def test_cdi_applies_common_edits_once_and_prefers_the_later_directory(tmp_path):
    hook = {"hookName": "createContainer", "path": "/bin/hook"}
    write_cdi(tmp_path / "etc/gpu.json", {"0": {"env": ["OLD=1"]}})
    devices = {
        "0": {"deviceNodes": [{"path": "/dev/gpu0", "hostPath": "/dev/zero"}], "env": ["B=3"]},
        "1": {"deviceNodes": [{"path": "/dev/gpu1", "type": "c", "major": 60, "minor": 1, "permissions": "r"}]},
    }
    mounts = [{"hostPath": "/opt/x", "containerPath": "/usr/lib/x", "options": ["bind", "ro"]}]
    write_cdi(tmp_path / "run/gpu.yaml", devices, env=["B=2"], hooks=[hook], mounts=mounts, additionalGids=[0, 44])
    (tmp_path / "run/broken.json").write_text("{")
    spec = edited(tmp_path, Device(cdi="example.com/gpu=0"), Device(cdi="example.com/gpu=1"))
    assert spec["process"]["env"] == ["A=1", "B=3"]
    assert spec["process"]["user"]["additionalGids"] == [8, 44]
    assert spec["hooks"] == {"createContainer": [{"path": "/bin/hook"}]}
    assert [mount["destination"] for mount in spec["mounts"]] == ["/usr/lib/x", "/usr/lib/x/data"]
    assert [(d["major"], d["minor"], d["uid"]) for d in spec["linux"]["devices"]] == [(1, 5, 7), (60, 1, 7)]
    assert [rule["access"] for rule in spec["linux"]["resources"]["devices"][1:]] == ["rwm", "r"]


@pytest.mark.parametrize(
    ("device", "cause"),
    [
        (Device("/dev/zero"), "not listed"),
        (Device("{}/etc"), "not a device file"),
        (Device("{}/unplugged"), "No such file"),
        (Device(cdi="other.com/gpu=0"), "not listed"),
        (Device(cdi="example.com/gpu=9"), "no CDI file"),
        (Device(cdi="example.com/gpu=twice"), "defined in both"),
        (Device(cdi="example.com/gpu=rdt"), "'intelRdt' is not supported"),
        (Device(cdi="example.com/gpu=gone"), "not a device file on this node"),
    ],
)
def test_a_device_is_refused(tmp_path, device, cause):
    gone = {"deviceNodes": [{"path": f"{tmp_path}/gone"}]}
    write_cdi(tmp_path / "etc/a.json", {"twice": {}, "rdt": {"intelRdt": {"closID": "a"}}, "gone": gone})
    write_cdi(tmp_path / "etc/b.yaml", {"twice": {}})
    with pytest.raises(FailedPrecondition, match=cause):
        edited(tmp_path, Device(device.host_path.format(tmp_path), cdi=device.cdi))


def granting(root: Path, *paths: str, others: tuple[str, ...] = (), dedicated: bool = True) -> HostAccess:
    access = HostAccess([root / "agent"], owners_only=[root / "private"])
    access.is_dedicated = lambda: dedicated
    grant = NodeGrant("nas", tuple(f"{root}/{path}".rstrip("/") for path in paths))
    granted = (*grant.host_paths, *(f"{root}/{path}" for path in others))
    return access.of(Sandbox("r", "default", "w", 1, WorkloadSpec(), host_grant=grant, granted_paths=granted))


def test_a_grant_is_enough_only_on_a_dedicated_device(root: Path) -> None:
    assert granting(root, "shared", "shared/docs:ro").path(f"{root}/shared", writes=True) == f"{root}/shared"
    with pytest.raises(FailedPrecondition, match="not listed by the node's owner"):
        granting(root, "shared", dedicated=False).path(f"{root}/shared", writes=True)


@pytest.mark.parametrize(
    ("granted", "others", "path", "words"),
    [
        ("", (), "", "belongs to the agent"),
        ("agent", (), "agent", "belongs to the agent"),
        ("alias", (), "alias", "belongs to the agent"),
        ("shared", (), "shared/out", "is not granted"),
        ("shared/in", ("shared",), "shared/in", "is not granted"),  # another app may have made that link
    ],
)
def test_a_grant_opens_nothing_else(root: Path, granted: str, others: tuple[str, ...], path: str, words: str) -> None:
    with pytest.raises(FailedPrecondition, match=words):
        granting(root, granted, others=others).path(str(root / path), writes=True)
