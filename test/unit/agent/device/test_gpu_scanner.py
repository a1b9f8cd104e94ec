"""Finds the GPUs in CDI files of the shapes that vendors' tools write."""

import json
import os
from dataclasses import replace

import pytest

from cloudless.agent.device.gpus import GpuScanner
from cloudless.agent.device.system import System
from cloudless.agent.runtime.containerd.oci.devices import with_devices
from cloudless.agent.runtime.host_access import HostAccess
from cloudless.core.model import OwnerTerms
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.testing.gpus import KIND, cdi_document, gpus


@pytest.fixture
def scan(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    (tmp_path / "bin").mkdir()
    scanner = GpuScanner([str(tmp_path)], replace(System.here(), root=tmp_path))

    def scanned(document=None):
        if document:
            (tmp_path / "gpu.json").write_text(json.dumps(document))
        scanner.scan()
        return scanner.devices

    return scanned


def document(files, kind=KIND):
    edits = {name: {"deviceNodes": [{"path": f"/dev/{n}"} for n in nodes.split()]} for name, nodes in files.items()}
    return {
        "cdiVersion": "0.5.0",
        "kind": kind,
        "devices": [{"name": k, "containerEdits": v} for k, v in edits.items()],
    }


def test_index_uuid_and_all_name_one_gpu(scan, tmp_path):
    assert scan() == ()
    (tmp_path / "broken.yaml").write_text("{")
    os.mkfifo(tmp_path / "pipe.json")
    assert scan(cdi_document(8)) == gpus(8)
    assert scan(cdi_document(8, 24)) == gpus(8, 24)


@pytest.mark.parametrize(
    ("files", "found"),
    [
        ({"all": "dxg"}, {"all": []}),  # WSL
        ({"0:0": "nvidia0 cap1", "0:1": "nvidia0 cap2"}, {"0:0": [], "0:1": []}),  # MIG
        ({"a": "x", "b": "y", "c": "z", "pair": "x y"}, {"a": ["pair"], "b": ["pair"], "c": []}),
        ({"0": "", "1": "", "all": "", "not valid": "x"}, {"0": ["all"], "1": ["all"]}),
    ],
)
def test_groups_are_not_counted(scan, files, found):
    short = len(KIND) + 1
    assert {each.name[short:]: [name[short:] for name in each.aliases] for each in scan(document(files))} == found


def test_a_huge_file_does_not_make_the_nodes_description_too_large(scan):
    assert 0 < len(repr(scan(document({str(n): f"{n:04000}" for n in range(100)})))) < 32_000


def test_amd_gpus_share_a_control_file_and_are_described_in_sysfs(scan, tmp_path):
    (directory := tmp_path / "sys/class/drm/renderD129/device").mkdir(parents=True)
    (directory / "mem_info_vram_total").write_text("17163091968\n")
    (directory / "product_name").write_text("Radeon\n")
    found = scan(document({"0": "kfd dri/renderD128", "1": "kfd dri/renderD129"}, "amd.com/gpu"))
    assert [(each.files, each.aliases, each.model, each.memory_bytes) for each in found] == [
        (("/dev/dri/renderD128",), (), "", 0),
        (("/dev/dri/renderD129",), (), "Radeon", 17163091968),
    ]


def test_nvidias_driver_is_asked_until_it_answers(scan, tmp_path):
    (program := tmp_path / "bin/nvidia-smi").write_text("#!/bin/sh\nexit 9\n")
    program.chmod(0o755)
    assert [each.model for each in scan(cdi_document(0, 0))] == ["", ""]
    program.write_text("#!/bin/sh\necho '0, GPU-1, 24564, Big'; echo '1, GPU-0, [N/A], Unified'\n")
    assert [(each.model, each.memory_bytes) for each in scan()] == [("Unified", 0), ("Big", 24564 * 2**20)]


@pytest.mark.parametrize(
    ("name", "error", "text"),
    [
        (f"{KIND}=GPU-1", FailedPrecondition, "not listed by the node's owner"),
        (f"{KIND}=GPU-7", InvalidArgument, "removed or replaced"),
        ("amd.com/gpu=0", FailedPrecondition, "no CDI file"),
    ],
)
def test_a_container_gets_no_gpu_that_is_missing_or_not_lent(scan, tmp_path, name, error, text):
    scan(cdi_document(8, 8))
    access = HostAccess()
    access.terms = lambda: OwnerTerms(devices=(f"{KIND}=0",))
    with pytest.raises(error, match=text):
        with_devices({}, (), access=access, cdi_dirs=[tmp_path], allocated=[name])
