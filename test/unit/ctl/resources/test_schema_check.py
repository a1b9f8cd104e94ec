from cloudless import build
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.resources.document import Document
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl

WORKLOAD = "kind: Workload\nspec: {containers: [{name: main, image: web:1}]}"


def apply(tmp_path, body, *, schema):
    with Control() as control:
        control.proxy.alter("ListCoordinators", lambda answer: setattr(answer.coordinators[0], "schema", schema))
        text = f"apiVersion: cloudless.dev/v1\nmetadata: {{name: web}}\n{body}\n"
        return Ctl(control, tmp_path)("apply", "-f", "-", stdin=text.encode()), [
            name for name, _, _ in control.proxy.calls
        ]


def test_nothing_is_sent_to_a_coordinator_before_the_oldest_release(tmp_path):
    outcome, calls = apply(tmp_path, WORKLOAD, schema=18)
    assert (outcome.code, "must pass through 0.4" in outcome.err, calls) == (1, True, ["ListCoordinators"])


def test_nothing_is_sent_that_an_older_coordinator_would_drop(tmp_path, monkeypatch):
    monkeypatch.setattr(Document, "required_schema", lambda _: SCHEMA + 1)
    outcome, calls = apply(tmp_path, WORKLOAD, schema=SCHEMA)
    assert outcome.code != 0
    assert f"coordinator c1 runs version {build.version()}, which is too old for" in outcome.err
    assert calls == ["ListCoordinators"]


def test_a_call_that_the_coordinator_lacks_is_named_as_version_skew(tmp_path):
    with Control() as control:
        control.proxy.unimplement("ListBuckets")
        outcome = Ctl(control, tmp_path)("get", "buckets")
    assert outcome.code == 1
    assert "version skew" in outcome.err
    assert "upgrade every coordinator" in outcome.err
