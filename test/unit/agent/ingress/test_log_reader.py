from __future__ import annotations

import contextlib
from pathlib import Path
from typing import Any

from cloudless.agent.ingress import log_reader
from cloudless.agent.ingress.access_log import FILE, ROTATED_FILE
from cloudless.api.v1.session_pb2 import AccessLogOpen


def line(second: int, backend: str = "shop:web:01", path: str = "/") -> str:
    return f"1970-01-01T00:00:{second:02}.500123+00:00 192.0.2.1 {backend} http x.test 200 GET {path}\n"


def asking(**fields: Any) -> AccessLogOpen:
    return AccessLogOpen(**{"namespace": "shop", "ingress": "web", "tail_lines": -1, **fields})


async def seconds(directory: Path, **fields: Any) -> list[int]:
    text = b"".join([each async for each in log_reader.read(directory, asking(**fields))])
    return [int(each[17:19]) for each in text.splitlines()]


async def test_only_the_lines_of_the_ingress_are_read(tmp_path: Path) -> None:
    assert await seconds(tmp_path) == []
    others = line(2, "shop:web2:01") + line(3, "myshop:web:01", "/ shop:web:01") + line(4, "unrouted")
    (tmp_path / ROTATED_FILE).write_text(line(1) + others * 5000)
    (tmp_path / FILE).write_text(line(5) + line(6) + line(7)[:-9])
    assert await seconds(tmp_path) == [1, 5, 6]
    assert await seconds(tmp_path, tail_lines=2) == [5, 6]
    assert await seconds(tmp_path, tail_lines=0) == []
    assert await seconds(tmp_path, since_ms=5_600) == [6]


async def test_follow_continues_across_a_rotation(tmp_path: Path) -> None:
    (tmp_path / FILE).write_text(line(1))
    async with contextlib.aclosing(log_reader.read(tmp_path, asking(follow=True))) as chunks:
        assert await anext(chunks) == b"1970-01-01T00:00:01.500Z 192.0.2.1 shop:web:01 http x.test 200 GET /\n"
        (tmp_path / FILE).write_text(line(1) + line(2))
        (tmp_path / FILE).replace(tmp_path / ROTATED_FILE)
        (tmp_path / FILE).write_text(line(3))
        assert [int((await anext(chunks))[17:19]) for _ in range(2)] == [2, 3]
