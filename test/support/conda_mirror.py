"""A local copy of the part of conda-forge that the tests of `map --with` use, because tests have no network.

python -m cloudless.testing.conda_mirror
"""

from __future__ import annotations

import asyncio
import shutil
import urllib.request
from pathlib import Path
from typing import Final

import rattler
from rattler.index import index_fs

from cloudless.testing.missing import missing

DIRECTORY: Final = (Path(__file__).resolve().parents[2] / "build" / "conda-mirror").resolve()


def alias() -> str:
    """Returns the value of CONDA_CHANNEL_ALIAS."""
    return DIRECTORY.as_uri() if DIRECTORY.exists() else missing("the copy of conda-forge that scripts/setup makes")


async def _fill(channel: Path) -> None:
    records = await rattler.solve(["conda-forge"], ["sox"], virtual_packages=rattler.VirtualPackage.detect())
    for each in records:
        (channel / each.subdir).mkdir(parents=True, exist_ok=True)
        await asyncio.to_thread(urllib.request.urlretrieve, each.url, channel / each.subdir / each.file_name)
    await index_fs(channel, write_shards=False)


if __name__ == "__main__" and not DIRECTORY.exists():
    shutil.rmtree(unfinished := DIRECTORY.with_suffix(".new"), ignore_errors=True)
    asyncio.run(_fill(unfinished / "conda-forge"))
    unfinished.rename(DIRECTORY)
