"""CDI files and images' health checks: whatever the input, either a result or a ValueError."""

import contextlib
import json

from hypothesis import given, settings
from hypothesis import strategies as st

from cloudless.agent.core import health_checks
from cloudless.agent.runtime.containerd.oci import cdi
from cloudless.agent.runtime.containerd.oci.cdi_inventory import MEMORY, MODEL, inventory
from cloudless.core.spec import HealthCheck

FUZZ = settings(max_examples=150, deadline=None)

words = st.sampled_from(("A=1", "/dev/x", "c", "prestart", "CMD", "CMD-SHELL", "NONE"))
scalars = st.none() | st.booleans() | st.integers(-(2**70), 2**70) | st.floats() | st.text(max_size=8) | words
keys = st.sampled_from(
    ("env", "deviceNodes", "mounts", "hooks", "additionalGids", "path", "hostPath", "containerPath", "hookName", "args",
     "major", "name", "Test", "Interval", "Retries")
)  # fmt: skip
values = st.recursive(scalars, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(keys, inner, max_size=4))


@FUZZ
@given(st.binary(max_size=100) | st.text("-:[]{}&*!<>?| \na1", max_size=60).map(str.encode), st.booleans())
def test_any_bytes(data, is_json):
    with contextlib.suppress(ValueError):
        assert cdi.parse(data, is_json=is_json).devices is not None


@FUZZ
@given(values, values)
def test_any_document(edits, other):
    document = {"cdiVersion": "1", "kind": "a/b", "devices": [{"name": "c", "containerEdits": edits}]}
    for each in (document, document | {"devices": other}):
        with contextlib.suppress(ValueError):
            for stated in cdi.parse(json.dumps(each).encode(), is_json=True).devices.values():
                assert all(isinstance(node["path"], str) for node in cdi.edits_of(stated).nodes)


@FUZZ
@given(values, values)
def test_any_health_check_of_an_image_has_positive_times(stated, shell):
    image = health_checks.of_image({"Healthcheck": stated, "Shell": shell})
    check = health_checks.effective(HealthCheck(("x",)), image)
    assert min(check.interval_ms, check.timeout_ms, check.start_interval_ms, check.retries) > 0


@FUZZ
@given(st.lists(st.tuples(st.sampled_from(("0", "1", "all")) | scalars, st.none() | values, scalars), max_size=4))
def test_any_devices_are_counted_at_most_once(tmp_path_factory, stated):
    devices = [{"name": n, "containerEdits": e, "annotations": {MODEL: a, MEMORY: a}} for n, e, a in stated]
    (directory := tmp_path_factory.getbasetemp() / "cdi").mkdir(exist_ok=True)
    (directory / "a.json").write_text(json.dumps({"cdiVersion": "1", "kind": "a/b", "devices": devices}))
    found = inventory([directory], [])
    assert len({each.name for each in found}) == len(found) <= len(stated)
    assert all(each.model.isprintable() and 0 <= each.memory_bytes < 2**63 for each in found)
