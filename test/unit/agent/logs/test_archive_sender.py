"""The agent sends lines to the log archive only while the coordinators ask for them."""

from __future__ import annotations

import asyncio
from pathlib import Path

from cloudless.agent.logs.archive import DESTINATION, ArchiveSender
from cloudless.agent.logs.chunks import LogChunk, LogSource
from cloudless.agent.logs.outbox import Outbox
from cloudless.aio.tasks import cancel_all


class Follower:
    def __init__(self, directory: Path) -> None:
        self.outbox, self.closed = Outbox(directory, bytes_max=2**20), asyncio.Queue[str]()

    def open(self, destination: str) -> Outbox:
        return self.outbox

    async def close(self, destination: str) -> None:
        self.closed.put_nowait(destination)


async def test_lines_wait_for_the_setting_and_are_discarded_when_it_is_off(tmp_path: Path) -> None:
    follower, sent = Follower(tmp_path), asyncio.Queue()
    sender, source = ArchiveSender(follower, sent.put), LogSource("default", "web", "web-a", "main")
    running = asyncio.create_task(sender.run())
    try:
        notice = LogChunk(source, 0, 5_000_000, b"skipped\n", 90, skipped_bytes=89)
        await follower.outbox.put([notice, LogChunk(source, 0, 6_000_000, b"hello\n", 96)])
        await asyncio.sleep(0)
        assert (sent.empty(), follower.closed.empty()) == (True, True), "no coordinator has answered yet"
        sender.learn(True)
        blocks = (await asyncio.wait_for(sent.get(), 60)).blocks
        assert [(each.time_ms, each.data, each.position) for each in blocks] == [
            (5, b"skipped\n", 0),
            (6, b"hello\n", 96),
        ]
        sender.learn(False)
        assert await asyncio.wait_for(follower.closed.get(), 60) == DESTINATION
    finally:
        await cancel_all([running])
