"""The shim opens its end of an exec's stdin in the background, at times after it has reported the start."""

import asyncio
import os

import pytest

from cloudless.agent.runtime.containerd.pipes import FifoWriter


@pytest.fixture
async def stdin(tmp_path):
    writer = FifoWriter(tmp_path / "stdin")
    writer.release()
    yield writer
    writer.close()


async def test_input_waits_for_a_reader_that_opens_late(stdin, tmp_path):
    writing = asyncio.create_task(stdin.write(b"SELECT 1;"))
    await asyncio.sleep(0.05)
    assert not writing.done()
    with open(os.open(tmp_path / "stdin", os.O_RDONLY | os.O_NONBLOCK), "rb", buffering=0) as reader:
        await writing
        assert reader.read() == b"SELECT 1;"


async def test_the_end_of_input_waits_for_a_reader_that_opens_late(stdin, tmp_path):
    """A blocking open, as the shim's, would never return after the last writer has gone."""
    finishing = asyncio.create_task(stdin.finish())
    await asyncio.sleep(0.05)
    assert not finishing.done()
    assert await asyncio.to_thread((tmp_path / "stdin").read_bytes) == b""
    await finishing


async def test_a_reader_that_has_left_is_not_waited_for(stdin, tmp_path):
    reader = os.open(tmp_path / "stdin", os.O_RDONLY | os.O_NONBLOCK)
    await stdin.write(b"first")
    os.close(reader)
    with pytest.raises(BrokenPipeError):
        await stdin.write(b"second")


async def test_the_wait_for_a_reader_ends_with_the_process(stdin):
    writing = asyncio.create_task(stdin.write(b"unread"))
    await asyncio.sleep(0.05)
    stdin.stop_waiting()
    with pytest.raises(BrokenPipeError):
        await writing
    await stdin.finish()
