"""Whatever another node answers, and whatever is on a holder's disk: a result, or an error of the product."""

from __future__ import annotations

import json

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.agent.storage.holder import layout, protocol
from cloudless.errors import CloudlessError, FailedPrecondition

KEYS = st.sampled_from(["code", "reason", "message", "version", "disk_id", "trust_domain"])
VALUES = st.recursive(st.none() | st.integers(0, 2) | st.text(max_size=400), lambda inner: st.lists(inner, max_size=2))
DOCUMENTS = (st.dictionaries(KEYS, VALUES) | VALUES).map(lambda value: json.dumps(value).encode()) | st.binary()


@given(DOCUMENTS)
def test_a_holders_error_is_short_printable_text(body: bytes) -> None:
    error = protocol.decode_error(500, body)
    assert isinstance(error, CloudlessError)
    assert error.message.isprintable()
    assert len(error.message) <= 300


@settings(suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(DOCUMENTS)
def test_a_directorys_description(tmp_path, content: bytes) -> None:
    (tmp_path / layout.FORMAT_FILE).write_bytes(content)
    try:
        disk_id = layout.read_disk_id(tmp_path, "a.example")
    except FailedPrecondition:
        return
    assert disk_id == "" or disk_id.isalnum()
