"""The work pool, with real threads that wait for the test, and the JSON that it reads."""

import asyncio
import json
import sys
import threading

import pytest

from cloudless.aio import work_pool
from cloudless.core import allowance
from cloudless.core.syntax import bounded_json
from cloudless.errors import InvalidArgument, ResourceExhausted
from cloudless.workflow.engine.values import json_values


@pytest.fixture
def gate():
    event = threading.Event()
    yield event
    event.set()


async def turns(count=5):
    for _ in range(count):
        await asyncio.sleep(0)


async def test_a_share_has_one_thread_also_when_its_callers_give_up(gate):
    began = []

    def work(number):
        began.append(number)
        gate.wait()

    for number in range(work_pool.THREADS + 1):
        call = asyncio.create_task(work_pool.run("busy", work, number))
        await turns()
        call.cancel()
    assert await work_pool.run("other", len, "abc") == 3
    gate.set()
    await work_pool.run("busy", work, "last")
    assert began == [0, "last"]


async def test_a_share_cannot_keep_more_than_its_bytes_waiting(gate):
    half = work_pool.WAITING_BYTES_MAX // 2
    waiting = asyncio.gather(*(work_pool.run("busy", gate.wait, size_bytes=half) for _ in range(2)))
    await turns()
    with pytest.raises(ResourceExhausted, match="requests of busy are waiting"):
        await work_pool.run("busy", gate.wait, size_bytes=1)
    assert await work_pool.run("other", len, "abc", size_bytes=half) == 3
    gate.set()
    await waiting
    assert await work_pool.run("busy", len, "abc", size_bytes=2 * half) == 3


@pytest.mark.parametrize(("units", "on_loop"), [(allowance.UNITS, True), (allowance.UNITS + 1, False)])
async def test_only_work_beyond_the_allowance_leaves_the_loop(units, on_loop):
    def work():
        allowance.spend(units)
        return threading.current_thread()

    assert (await work_pool.compute("shop", work) is threading.current_thread()) == on_loop


async def test_switch_interval_is_short_only_while_the_pool_works():
    usual_s = sys.getswitchinterval()
    assert await work_pool.run("shop", sys.getswitchinterval) < usual_s
    assert sys.getswitchinterval() == usual_s


async def test_large_json_has_the_same_canonical_form_in_the_pool():
    text = json.dumps([{"b": [1, -2.5e30, None, True], "a": "é\n😀"}] * 5000, indent=1)
    expected = json.dumps(json.loads(text), ensure_ascii=False, sort_keys=True, separators=(",", ":"))
    assert await work_pool.compute("shop", json_values.canonical, text, "the input") == expected


@pytest.mark.parametrize("item", ["[]", '{"a":0}'])
def test_json_with_too_many_values_is_refused_but_commas_in_text_are_not_values(monkeypatch, item):
    monkeypatch.setattr(bounded_json, "VALUES_MAX", 1000)
    text = f"[{','.join([item] * 40_000)}]"
    with pytest.raises(InvalidArgument, match="the limit is 256 KiB"):
        json_values.canonical(text, "the input")
    assert bounded_json.loads(json.dumps([text]).encode()) == [text]
