from cloudless.testing.ctl import Ctl
from cloudless.testing.fake_control import FakeControl

WORKLOAD = "kind: Workload\nspec: {containers: [{name: main, image: web:1%s}]}"


def apply(tmp_path, body, *, schema):
    with FakeControl() as control:
        control.cluster.schema = schema
        text = f"apiVersion: cloudless.dev/v1\nmetadata: {{name: web}}\n{body}\n"
        return Ctl(control, tmp_path)("apply", "-f", "-", stdin=text.encode()), [name for name, _, _ in control.calls]


def test_nothing_is_sent_that_an_older_coordinator_would_drop(tmp_path):
    outcome, calls = apply(tmp_path, WORKLOAD % ", resources: {unlimited: true}", schema=12)
    assert outcome.code != 0
    assert "coordinator c1 runs version 0.1.0, which is too old for" in outcome.err
    assert calls == ["ListCoordinators"]


def test_a_released_manifest_costs_no_call_about_schemas(tmp_path):
    outcome, calls = apply(tmp_path, WORKLOAD % "", schema=12)
    assert (outcome.code, calls) == (0, ["ListWorkloads", "ApplyWorkloads"])


def test_a_call_that_the_coordinator_lacks_is_named_as_version_skew(tmp_path):
    with FakeControl() as control:  # it has no bucket service
        outcome = Ctl(control, tmp_path)("get", "buckets")
    assert outcome.code == 1
    assert "version skew" in outcome.err
    assert "upgrade every coordinator" in outcome.err
