"""Any mapper that is accepted gives valid keys or a ValueError, for any key."""

import json
from contextlib import suppress

import msgspec
from hypothesis import example, given
from hypothesis import strategies as st

from cloudless.workflow.engine.schedules import partition_mappers

PERIODS = st.sampled_from(["hour", "day", "week", "month", "quarter", "year"])
KEYS = st.text(max_size=9) | st.datetimes().map(lambda time: time.isoformat(timespec="seconds"))
FORMATS = st.lists(st.sampled_from(["%Y", "%-d", "%V", "%G", "%z", "%%", "{quarter}", "{", "(", "\0"])).map("".join)
OPTIONS = {"timeZone": st.just("Pacific/Apia"), "backward": st.booleans(), "minimum": st.integers(-2, 2)}
OPTIONS |= dict.fromkeys(("inputFormat", "format", "fanOutFormat"), FORMATS)
OPTIONS |= dict.fromkeys(("fanOut", "waitFor"), PERIODS | st.lists(KEYS, max_size=2))
MAPPERS = st.recursive(
    st.fixed_dictionaries({"startOf": PERIODS}, optional=OPTIONS),
    lambda inner: st.dictionaries(st.sampled_from(["chain", "parts"]), st.lists(inner, max_size=2), max_size=1),
    max_leaves=4,
)


@given(MAPPERS, KEYS)
@example({"startOf": "day", "fanOut": "week"}, "9999-12-31T00:00:00")
@example({"startOf": "day", "inputFormat": "%Y%Y"}, "20262026")
def test_a_mapper(described, key):
    with suppress(msgspec.ValidationError):
        mapper = partition_mappers.parse(json.dumps(described))
        with suppress(ValueError):
            keys, _ = partition_mappers.apply(mapper, key)
            assert 0 < len(keys) <= partition_mappers.KEYS_MAX
            assert all(0 < len(each) <= partition_mappers.KEY_CHARS_MAX for each in keys)
