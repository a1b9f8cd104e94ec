"""Default protection is on only in a fabric that this release created."""

from __future__ import annotations

from pathlib import Path

from cloudless.api.v1 import protection_pb2, protection_pb2_grpc
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.cluster.join import DONE_FILE
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.testing.coordinator import running_coordinator


async def test_a_new_fabric_has_it_and_an_administrator_can_turn_it_off_permanently(tmp_path: Path) -> None:
    assert CoordinatorConfig().backup.default_protection
    async with running_coordinator(tmp_path, backup__default_protection=True) as c, c.channel() as channel:
        stub = protection_pb2_grpc.ProtectionServiceStub(channel)
        assert (await stub.GetProtection(protection_pb2.GetProtectionRequest())).copies
        await stub.PutDefaultProtection(protection_pb2.PutDefaultProtectionRequest(copies=False))
    async with running_coordinator(tmp_path, backup__default_protection=True) as c:
        assert protection_of(c.state).copies is False


async def test_an_existing_fabric_does_not_get_it_even_if_it_bootstraps_again_as_after_a_restore(
    tmp_path: Path,
) -> None:
    async with running_coordinator(tmp_path, backup__default_protection=False) as c:
        done = c.config.data_dir / DONE_FILE
    done.unlink()
    async with running_coordinator(tmp_path, backup__default_protection=True) as c:
        assert done.exists()
        assert protection_of(c.state).copies is None
