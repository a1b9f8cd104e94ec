"""A volume moves between nodes that have no path to each other, and that lend nothing to the object store."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import require_containerd, running_fabric

pytestmark = [pytest.mark.containerd, pytest.mark.soak, pytest.mark.timeout(900)]

SETTINGS = {"owner-disk": "1Gi", "owner-object-disk": "0", "device-class": "server"}
NODES = [
    AgentPlan("misnamed", 1, runtimes=("containerd",), settings=SETTINGS | {"storage-advertise": "127.0.0.2"}),
    AgentPlan("closed", 2, runtimes=("containerd",), settings=SETTINGS | {"storage-listen": ""}),
]


def test_a_volume_moves_through_a_coordinator(tmp_path: Path) -> None:
    require_containerd()
    (tmp_path / "data").write_bytes(contents := os.urandom(48 * 2**20))
    with running_fabric(tmp_path / "f", tag="clrelay", agents=NODES, in_process_ctl=True) as fabric:
        fabric.ctl("volume", "create", "v", "--size", "96Mi", "--node", "misnamed")
        fabric.wait_for(
            lambda: fabric.ctl("cp", str(tmp_path / "data"), "volume/v:/data"),
            what="the upload",
            retry=(CloudlessError,),
        )
        for node in ("closed", "misnamed"):
            fabric.ctl("volume", "move", "v", "--to", node, "--timeout", "300s")
            fabric.ctl("cp", "volume/v:/data", str(tmp_path / node))
            assert (tmp_path / node).read_bytes() == contents
            assert fabric.get("volume", "v")[0]["status"]["node"] == node
