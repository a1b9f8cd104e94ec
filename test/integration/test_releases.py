"""Releases in real coordinators: upload, limits, copies on every member, and download."""

from __future__ import annotations

import asyncio
import os
import shutil
from contextlib import closing
from functools import partial

import pytest

from cloudless.coordinator.releases.core import catalog
from cloudless.ctl.app import App
from cloudless.ctl.commands.upgrade.upload import download, upload
from cloudless.errors import CloudlessError
from cloudless.release import metadata
from cloudless.testing.coordinator import running_coordinator, running_coordinators
from cloudless.testing.releases import new_key, tiny_release
from cloudless.testing.waiting import eventually


async def call(coordinator, function, *arguments, **options):
    with closing(App(environment={"CLOUDLESS_CONFIG": str(coordinator.admin_context)})) as app:
        return await asyncio.to_thread(partial(function, app, *arguments, **options))


async def refusal(coordinator, directory):
    with pytest.raises(CloudlessError) as raised:
        await call(coordinator, upload, directory)
    return raised.value.reason


def stored(coordinator):
    return sorted(path.parent.name[:5] for path in coordinator.config.data_dir.glob("releases/*/*arm64.tar.gz"))


@pytest.mark.slow
async def test_every_member_gets_a_release_even_one_that_joins_later(tmp_path):
    tiny_release(tmp_path / "r", new_key(tmp_path), files={"large": os.urandom(600_000)})
    async with running_coordinators(tmp_path / "fabric", 1) as cluster:
        first = await cluster.leader()
        release = await call(first, upload, tmp_path / "r", current=True)
        second = await cluster.add("c2")
        await eventually(lambda: stored(second) or None, what="the copy")
        assert catalog.current(second.state).id == release.metadata.name
        (tmp_path / "back").mkdir()
        await call(first, download, release, tmp_path / "back", "arm64")
        back = {path.name: path.read_bytes() for path in (tmp_path / "back").iterdir()}
        assert back == {name: (tmp_path / "r" / name).read_bytes() for name in back}
        assert metadata.load(tmp_path / "back").bundle("arm64").name in back


async def test_a_release_that_is_not_as_signed_is_not_listed(tmp_path, monkeypatch):
    key, directory = new_key(tmp_path), tmp_path / "r"
    bundle = directory / tiny_release(directory, key).bundle("amd64").name
    good = bundle.read_bytes()
    async with running_coordinator(tmp_path / "c") as c:
        bundle.write_bytes(good[::-1])
        assert await refusal(c, directory) == "ReleaseAltered"
        bundle.write_bytes(good)
        monkeypatch.setattr(metadata, "PINNED_ROOT", tmp_path / "pinned.json")
        metadata.PINNED_ROOT.write_bytes(new_key(tmp_path, "other").root)
        assert await refusal(c, directory) == "ReleaseForeignKey"
        assert catalog.listed(c.state) == []


async def test_an_upload_resumes_and_repairs(tmp_path):
    directory = tmp_path / "r"
    bundle = directory / tiny_release(directory, new_key(tmp_path)).bundle("arm64").name
    good = bundle.read_bytes()
    async with running_coordinator(tmp_path / "c") as c:
        bundle.write_bytes(good[:100])
        assert await refusal(c, directory) == "ReleaseIncomplete"
        bundle.write_bytes(bytes(100) + good[100:])  # the start is not sent again
        await call(c, upload, directory)
        (copy,) = c.config.data_dir.glob(f"releases/*/{bundle.name}")
        assert copy.read_bytes() == good
        copy.write_bytes(b"damaged")
        bundle.write_bytes(good)
        await call(c, upload, directory)
        assert copy.read_bytes() == good


async def test_the_logs_reserve_of_the_disk_is_not_used(tmp_path, monkeypatch):
    tiny_release(tmp_path / "r", new_key(tmp_path))
    async with running_coordinator(tmp_path / "c") as c:
        usage = shutil.disk_usage(tmp_path)._replace(total=100 * 10**9, free=2 * 10**9 + 100)
        monkeypatch.setattr(shutil, "disk_usage", lambda path: usage)
        assert await refusal(c, tmp_path / "r") == "DiskFull"
        assert not (c.config.data_dir / "releases").exists()


async def test_old_releases_are_dropped_but_not_the_current_one(tmp_path):
    key = new_key(tmp_path)
    async with running_coordinator(tmp_path / "c") as c:
        for number in range(1, 7):
            tiny_release(tmp_path / str(number), key, f"1.0.{number}")
            await call(c, upload, tmp_path / str(number), current=number == 1)
        assert [each.version for each in catalog.listed(c.state)] == ["1.0.1", "1.0.5", "1.0.6"]
        assert stored(c) == ["1.0.1", "1.0.5", "1.0.6"]
