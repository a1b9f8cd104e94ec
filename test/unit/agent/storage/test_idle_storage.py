"""The state that outlasts an idle storage process."""

import pytest
from msgspec.structs import replace

from cloudless.agent.storage.carried_metrics import continued
from cloudless.agent.storage.maintenance import Schedule
from cloudless.agent.storage.view import MapView
from cloudless.api.v1 import storage_pb2 as pb
from cloudless.api.v1.repair_pb2 import PollRepairResponse

DONE = Schedule(batch=7, sweep=3, compare_at_s=100, scrub_request=2, scrub_started_at_ms=1000, scrubbing=False)


@pytest.mark.parametrize(
    ("orders", "done", "work"),
    [
        ({}, {}, ""),
        ({"batch": 7, "scrub_interval_ms": 1001}, {}, ""),
        ({"batch": 8}, {}, "repair"),
        ({"sweep": 4}, {}, "comparison"),
        ({}, {"compare_at_s": 50}, "comparison"),
        ({"scrub": 3}, {}, "scrub"),
        ({"scrub_interval_ms": 1000}, {}, "scrub"),
        ({}, {"scrubbing": True}, "scrub"),
    ],
)
def test_maintenance_is_due_unless_the_device_rests(orders, done, work):
    schedule, response = replace(DONE, **done), PollRepairResponse(**{"sweep": 3, "scrub": 2, **orders})
    assert schedule.due(response, now_ms=2000, monotonic_s=50, resting=False) == work
    assert schedule.due(response, now_ms=2000, monotonic_s=50, resting=True) == (work if work == "repair" else "")


def test_counters_continue_in_the_next_process():
    first = '# TYPE a_total counter\na_total{k="x"} 1\na_total{k="y"} 5\n# TYPE g gauge\ng 9\n'
    memory = "cloudless_storage_process_resident_memory_bytes 1\n"
    earlier = continued([], first + memory)
    for _ in range(2):  # a scrape changes nothing
        families = continued(earlier, '# TYPE a_total counter\na_total{k="x"} 1\n# TYPE g gauge\ng 4\n')
        assert [sample.value for family in families for sample in family.samples] == [2, 5, 4]


def test_a_view_is_handed_over_whole():
    holder = pb.StorageHolder(node_id="h", addresses=["192.0.2.1:1"], online=True, zone="z")
    known = pb.StorageMap(full=True, holders=[holder], clients=[pb.StorageClient(node_id="h", public_key_sha256="k")])
    message = pb.ConnectStorageResponse(ticket=5, wall_clock_ms=9, inline_max_bytes=3, probe=["h"], map=known)
    view = MapView("c", lambda: 0)
    view.take(message)
    assert view.whole() == message
