"""The file that stores a node's generation, and the rule by which a coordinator compares it."""

import asyncio
import shutil
from pathlib import Path

import pytest

from cloudless.agent.state import generation
from cloudless.agent.state.generation import Contents, Generation
from cloudless.coordinator.volumes.core.generations import NodeGeneration, is_older
from cloudless.core.storage.generations import UNKNOWN

GOLDEN = Path(__file__).parents[3] / "golden/generation-1.json"


def test_format_1_is_read(tmp_path: Path) -> None:
    shutil.copy(GOLDEN, tmp_path / generation.FILE)
    marks = {"99f92e21478066fcde99f7f3fce76b78": 1190}
    assert generation.read(tmp_path) == Contents(1207, marks, "another agent is connected")


@pytest.mark.parametrize("text", ["", "{", '{"generation": "7"}', '{"generation": 7, "format": 2}'])
def test_an_unreadable_file_is_no_evidence(tmp_path: Path, text: str) -> None:
    (tmp_path / generation.FILE).write_text(text)
    assert generation.read(tmp_path).generation == UNKNOWN


async def test_a_generation_is_reported_only_once_it_is_stored_and_never_falls(tmp_path: Path) -> None:
    kept = Generation(tmp_path)
    kept.advance(9)
    kept.advance(4)
    assert kept.stored.generation == 0
    writing = asyncio.ensure_future(kept.run())
    assert await kept.beyond(0) == generation.read(tmp_path).generation == 9
    writing.cancel()


@pytest.mark.parametrize(
    ("stored", "instance", "older"),
    [
        pytest.param(20, "next", False, id="restarted"),
        pytest.param(25, "next", False, id="power-cut-before-the-report-or-a-restored-log"),
        pytest.param(UNKNOWN, "next", False, id="older-agent-or-unreadable-file"),
        pytest.param(10, "same", False, id="hello-of-a-second-link"),
        pytest.param(10, "next", True, id="clone"),
        pytest.param(0, "next", True, id="image-from-before-the-first-generation"),
        pytest.param(5, "same", True, id="snapshot-with-memory"),
    ],
)
def test_which_disks_are_older(stored: int, instance: str, older: bool) -> None:
    known = NodeGeneration("pi", generation=20, previous=10, instance_id="same")
    assert is_older(known, stored, instance_id=instance) is older
