"""The remembered answers to requests about runs."""

import pytest

from cloudless.coordinator.workflows.api import repeats
from cloudless.errors import FailedPrecondition


class Records:
    def __init__(self):
        self.now_ms, self.data = 0, {}

    def record(self, namespace, name):
        return self.data.get(name, "")

    def put_record(self, namespace, name, data):
        self.data[name] = data


def test_the_stored_format_stays():
    records = Records()
    records.now_ms = 5
    repeats.once(records, repeats.Request("00001001ab"), lambda: "7")
    assert records.data == {"request/1": '[1,0,[["00001001ab",5,"7"]]]'}


def test_a_repeat_whose_answer_may_be_forgotten_is_refused_and_a_newer_one_is_done():
    records = Records()
    for number in range(repeats.ANSWERS_PER_SLOT + 1):
        records.now_ms += 60_000
        repeats.once(records, repeats.Request(f"00000000{number}"), lambda: "first")
    assert repeats.once(records, repeats.Request("000000001", 120_000), lambda: "again") == "first"
    with pytest.raises(FailedPrecondition, match="too long ago"):
        repeats.once(records, repeats.Request("000000000", 60_000), lambda: "again")
    assert repeats.once(records, repeats.Request("00000000x", records.now_ms), lambda: "new") == "new"
