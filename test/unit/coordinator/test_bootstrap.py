"""A coordinator may create a log only if it cannot have acknowledged any entry yet."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudless.config import CoordinatorConfig, StoreConfig
from cloudless.coordinator.bootstrap import check_log, log_directory
from cloudless.coordinator.cluster import join
from cloudless.errors import Corrupt

SEGMENT, SNAPSHOT = "wal/0000000000000001.wal", "snapshots/00000000000000000020.snap"


def folder(tmp_path: Path, *files: str, begun: bool, engine: str = "raft") -> CoordinatorConfig:
    config = CoordinatorConfig(id="c1", data_dir=tmp_path, store=StoreConfig(engine=engine))
    join.claim_id(config)
    if begun:
        join.mark_log_begun(config)
    for name in files:
        path = log_directory(config) / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"x")
    return config


@pytest.mark.parametrize(
    "files",
    [(), (SNAPSHOT,), (SNAPSHOT, "wal/0000000000000002.tmp"), ("lock",)],
    ids=["all", "wal", "files", "folders"],
)
def test_a_missing_log_is_not_recreated(tmp_path: Path, files: tuple[str, ...]) -> None:
    """A snapshot has neither the later entries nor the term and vote, so the member could vote twice."""
    for engine in ("raft", "single"):
        with pytest.raises(Corrupt, match="is missing") as caught:
            check_log(folder(tmp_path, *files, begun=True, engine=engine))
        assert caught.value.reason == "LogMissing"


def test_new_restored_running_and_etcd_directories_pass_the_log_check(tmp_path: Path) -> None:
    check_log(folder(tmp_path / "new", begun=False))
    check_log(folder(tmp_path / "restored", SNAPSHOT, begun=False))
    check_log(folder(tmp_path / "running", SEGMENT, begun=True))
    check_log(folder(tmp_path / "elsewhere", begun=True, engine="etcd"))
