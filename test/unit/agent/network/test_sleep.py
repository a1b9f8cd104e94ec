"""The limits of waiting connections, and what counts as traffic."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.agent.network.kernel.conntrack import Connection
from cloudless.agent.network.sleep import gate, queue
from cloudless.agent.network.sleep.activity import Activity
from cloudless.core.service import CatalogueService, ServiceEndpoint
from cloudless.core.sleep import ServiceSleep, SleepPhase
from cloudless.errors import ResourceExhausted
from cloudless.testing import simloop

WEB, NODE, MEMBER, CLIENT = ("shop", "web"), "10.0.0.1", "10.0.0.2", "192.0.2.7"


@pytest.mark.parametrize(
    ("phase", "of_member", "expected"),
    [
        (SleepPhase.ASLEEP, False, (False, 120, True)),
        (SleepPhase.ASLEEP, True, (False, 0, False)),
        (SleepPhase.CLOSING, False, (True, 10, True)),  # no coordinator answers, and the replica still runs
        (SleepPhase.WAKING, False, (True, 0, False)),
    ],
)
def test_the_outcome_and_length_of_a_wait_and_whether_it_wakes(phase, of_member, expected):
    async def main(_):
        asked, now_s = [], asyncio.get_running_loop().time
        began_s = now_s()
        is_open = await gate_in(phase, asked).wait(WEB, 80, accepts, of_member=of_member)
        return is_open, int(now_s() - began_s + 0.01), bool(asked)

    assert simloop.run(main) == expected


def test_waiting_connections_are_bounded_and_share_one_request():
    async def main(_):
        closed = gate_in(SleepPhase.ASLEEP, asked := [])
        waits = asyncio.gather(*(closed.wait(WEB, 80, accepts) for _ in range(gate.PER_SERVICE_MAX)))
        await asyncio.sleep(0.1)
        with pytest.raises(ResourceExhausted, match="shop/web"):
            await closed.wait(WEB, 80, accepts)
        closed.update({})
        assert (any(await waits), len(asked), closed.waiting) == (False, 1, {})

    simloop.run(main)


def gate_in(phase, asked):
    made = gate.Gate(asked.append)
    made.update({WEB: CatalogueService(*WEB, endpoints=(ServiceEndpoint(),), sleep=ServiceSleep(phase, 1))})
    return made


async def accepts(_):
    return True


@pytest.mark.parametrize(
    ("clients", "is_open", "checks", "active_at_s"),
    [
        ([CLIENT], True, 0, 2),
        ([CLIENT], False, 1, 1),
        ([MEMBER], True, 0, 0),
        ([NODE, NODE], False, 2, 0),
        ([NODE, NODE], False, 1, 1),
        ([NODE], True, 1, 2),
    ],
)
def test_traffic_in_two_equal_lists(clients, is_open, checks, active_at_s):
    activity = Activity(0, 0, frozenset({MEMBER}))
    activity.checks[80] = checks
    connections = [Connection(bytes([at]), client, 80, is_open) for at, client in enumerate(clients)]
    for now_s in (1, 2):
        activity.observe(connections, node_addresses=frozenset({NODE}), now_s=now_s)
    assert activity.active_at_s == active_at_s


@given(st.sampled_from([0x40, 0x45, 0x4F, 0x60, 0]), st.binary(max_size=70))
def test_any_packet_is_an_attempt_or_nothing(first, rest):
    attempt = queue.parse(bytes([first, *[6] * 9]) + rest, is_local=False)
    if first in (0x45, 0x60):
        assert (attempt is not None) is (len(rest) >= (14 if first == 0x45 else 34))
