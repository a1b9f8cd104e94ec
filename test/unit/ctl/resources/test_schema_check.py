from cloudless import build
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl

WORKLOAD = "kind: Workload\nspec: {containers: [{name: main, image: web:1%s}]}"


def apply(tmp_path, body, *, schema):
    with Control() as control:
        control.proxy.alter("ListCoordinators", lambda answer: setattr(answer.coordinators[0], "schema", schema))
        text = f"apiVersion: cloudless.dev/v1\nmetadata: {{name: web}}\n{body}\n"
        return Ctl(control, tmp_path)("apply", "-f", "-", stdin=text.encode()), [
            name for name, _, _ in control.proxy.calls
        ]


def test_nothing_is_sent_that_an_older_coordinator_would_drop(tmp_path):
    outcome, calls = apply(tmp_path, WORKLOAD % ", resources: {unlimited: true}", schema=12)
    assert outcome.code != 0
    assert f"coordinator c1 runs version {build.version()}, which is too old for" in outcome.err
    assert calls == ["ListCoordinators"]


def test_a_released_manifest_costs_no_call_about_schemas(tmp_path):
    outcome, calls = apply(tmp_path, WORKLOAD % "", schema=12)
    assert (outcome.code, calls) == (0, ["GetWorkload", "ApplyWorkloads"])


def test_a_call_that_the_coordinator_lacks_is_named_as_version_skew(tmp_path):
    with Control() as control:
        control.proxy.unimplement("ListBuckets")
        outcome = Ctl(control, tmp_path)("get", "buckets")
    assert outcome.code == 1
    assert "version skew" in outcome.err
    assert "upgrade every coordinator" in outcome.err
