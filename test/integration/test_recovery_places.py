"""Real agents and a real S3 server with Object Lock get the recovery copy, with default settings."""

from __future__ import annotations

import contextlib
import json
import os
from pathlib import Path

import pytest

from cloudless.agent.recovery.store import RecoveryStore
from cloudless.backups.control_plane import parts
from cloudless.backups.control_plane.recovery_key import FILE, RecoveryKey
from cloudless.backups.control_plane.sealing import unseal
from cloudless.dev.fabric import AgentPlan
from cloudless.errors import Unavailable
from cloudless.s3.endpoint import S3Directory
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fixtures.seaweedfs import external_s3


@pytest.mark.soak
def test_nodes_and_the_bucket_hold_the_copy_unless_the_owner_refuses(tmp_path: Path) -> None:
    agents = [
        AgentPlan("lends", 1, runtimes=("process",)),
        AgentPlan("refuses", 2, runtimes=("process",), settings={"owner-recovery-disk": "0"}),
    ]
    with contextlib.ExitStack() as stack:
        s3 = stack.enter_context(external_s3(tmp_path / "s3"))
        s3.create_bucket("backups", locked=True)
        bucket = stack.enter_context(contextlib.closing(S3Directory(s3.location("backups", "home/recovery"))))
        options = {"endpoint": s3.endpoint, "bucket": "backups", "prefix": "home"}
        options["credentials-file"] = str(s3.credentials_file)
        settings = {f"backup-s3-{name}": value for name, value in options.items()}
        fabric = stack.enter_context(
            running_fabric(
                tmp_path / "f", tag="rcp", agents=agents, with_containerd=False, coordinator_settings=settings
            )
        )
        lends, refuses = (RecoveryStore(fabric.directory / "agents" / plan.name) for plan in agents)

        def check(key: RecoveryKey, marker: str) -> None:
            fabric.ctl("token", "create", "--node", marker)
            index = fabric.status().applied_index

            def current() -> bool:
                places = [parts.copies(place.sizes()) for place in (lends, bucket)]
                return all(len(at) == 1 and at[0].index >= index and at[0].base.key_id == key.id for at in places)

            def download() -> list[dict[str, bytes]]:
                readers = ((lends, lambda name: [lends.path(name).read_bytes()]), (bucket, bucket.download))
                return [
                    {part.name: b"".join(read(part.name)) for part in parts.copies(place.sizes())[0].parts}
                    for place, read in readers
                ]

            # SeaweedFS drops requests on a busy machine.
            for files in fabric.wait_for(
                lambda: current() and download(),
                what="one current copy in each place",
                retry=(Unavailable,),
                timeout_s=60,
            ):
                assert marker.encode() not in b"".join(files.values())
                assert marker.encode() in b"".join(b"".join(unseal([data], key, name)) for name, data in files.items())

        check(RecoveryKey.parse((fabric.coordinator_data() / FILE).read_text()), "first-marker")
        for number in range(4):  # the next base needs many frames
            large = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": f"large-{number}"}}
            fabric.ctl("apply", "-f", "-", stdin=json.dumps(large | {"data": {"x": os.urandom(450_000).hex()}}))
        key = RecoveryKey.parse(fabric.ctl("backup", "key", "--replace").stdout)
        check(key, "second-marker")
        assert max(lends.sizes().values()) > 2**20
        fabric.kill_coordinator()
        fabric.start_coordinator()
        check(key, "third-marker")
        status = fabric.status()
        places = [(copy.place, copy.node_id, copy.machine_id) for copy in status.backup_copies if copy.continuous]
        assert places == [("node", "lends", status.machine_id), ("bucket", "", "")]
        assert (refuses.sizes(), refuses.card().holders, list(refuses.card().contacts)) == ({}, ["lends"], ["lends"])
        fabric.stop("agent-lends")
        fabric.start_agent(AgentPlan("lends", 1, runtimes=("process",), settings=agents[1].settings))
        fabric.wait_for(lambda: not lends.sizes(), what="the owner's space is free again", timeout_s=60)
        assert lends.card().holders == ["lends"], "a card without holders replaces none"
        logs = "".join(path.read_text() for path in fabric.log_file("agent-lends").parent.glob("*.log"))
        assert "CLRK1" not in logs
        assert "recovery_copy.holders" in logs
        assert "recovery_copy.failed" not in logs
