"""The volumes of a node without root."""

import shutil
from pathlib import Path

import pytest

from cloudless.agent.volumes.disk import filesystems
from cloudless.agent.volumes.store import VolumeStore
from cloudless.core.model import AssignedVolume

GOLDEN = Path(__file__).parents[3] / "golden" / "plain-volume-2.json"
SIZE_BYTES = 32 * 2**20


@pytest.fixture(autouse=True)
def without_root(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(filesystems, "uses_plain", lambda: True)


async def test_a_volume_is_a_directory_that_outlasts_the_agent_until_it_is_deleted(tmp_path: Path) -> None:
    store = VolumeStore(tmp_path)
    await store.create(AssignedVolume("v1", "shop", "data", SIZE_BYTES, create=True))
    (store.open("v1", name="data") / "rows").write_text("1")
    assert (store.root / "v1/volume.json").read_text() == GOLDEN.read_text().strip()
    store = VolumeStore(tmp_path)
    assert (store.open("v1", name="data") / "rows").read_text() == "1"
    await store.delete("v1")
    assert await store.scan() == []


async def test_a_volume_of_format_2_is_opened(tmp_path: Path) -> None:
    store = VolumeStore(tmp_path)
    (store.root / "v1/mount/data").mkdir(parents=True)
    (store.root / "v1/plain").touch()
    shutil.copy(GOLDEN, store.root / "v1/volume.json")
    (found,) = await store.scan()
    assert (found.namespace, found.name, found.size_bytes, found.error) == ("shop", "data", SIZE_BYTES, "")
    assert store.open("v1", name="data") == store.root / "v1/mount/data"
