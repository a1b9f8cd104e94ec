"""Which clients get the on-disk tables in their backup."""

from __future__ import annotations

import io
from pathlib import Path

from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.backups.control_plane import file_format as backup
from cloudless.testing.coordinator import running_coordinator


def has_tables(data: bytes) -> bool:
    names: list[str] = []

    def open_section(name: str, length: int) -> io.BytesIO:
        names.append(name)
        return io.BytesIO()

    backup.read_backup(io.BytesIO(data), open_section)
    return backup.TABLES in names


async def test_only_a_grpc_client_of_an_earlier_release_gets_no_tables(tmp_path: Path) -> None:
    async with running_coordinator(tmp_path, listen__http="127.0.0.1:0") as coordinator:
        await coordinator.put_workload("web", replicas=0)
        async with coordinator.channel() as channel:
            stub = control_pb2_grpc.ClusterServiceStub(channel)
            for format_max, expected in ((0, False), (backup.FORMAT, True)):
                answers = stub.Backup(control_pb2.BackupRequest(format_max=format_max))
                assert has_tables(b"".join([answer.data async for answer in answers])) is expected
        async with coordinator.http() as http, http.get("/v1/backup") as response:
            assert has_tables(await response.read())
