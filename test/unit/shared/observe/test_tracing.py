"""Span creation, span contents, and the cost of disabled tracing."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from unittest import mock

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter
from opentelemetry.trace import StatusCode, Tracer

from cloudless.agent.state.status import StatusReports
from cloudless.agent.supervisor import tracing as traces
from cloudless.aio.clock import SystemClock
from cloudless.config import CtlConfig, TracingConfig, from_environment
from cloudless.coordinator.core import commands, schemas
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm import log_entry, machine
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.model import Assignment, ReplicaPhase, ReplicaStatus, User
from cloudless.errors import Conflict, InvalidArgument
from cloudless.observe import exporting, tracing
from cloudless.testing.waiting import eventually

TRACE = "0af7651916cd43dd8448eb211c80319c"
ABOVE = f"00-{TRACE}-b7ad6b7169203331-01"
NOT_KEPT = ABOVE[:-2] + "00"


class Spans(InMemorySpanExporter):
    def __init__(self) -> None:
        super().__init__()
        provider = TracerProvider(shutdown_on_exit=False)
        provider.add_span_processor(SimpleSpanProcessor(self))
        self.tracer: Tracer = provider.get_tracer("test")

    def names(self) -> list[str]:
        return [span.name for span in self.get_finished_spans()]


@pytest.fixture
def spans() -> Iterator[Spans]:
    tracing.switch(tracing.Sampler())
    yield Spans()
    tracing.switch(None)


@pytest.mark.slow
def test_disabled_tracing_does_not_import_the_sdk() -> None:
    program = """
import sys
import cloudless.ctl.main, cloudless.ctl.client.client, cloudless.ctl.app
assert cloudless.ctl.app.App(environment={}).trace is None
assert not [name for name in sys.modules if name.startswith("opentelemetry")]
import cloudless.agent.main, cloudless.coordinator.main
from cloudless.config import TracingConfig
from cloudless.observe import exporting, tracing
exporting.configure(TracingConfig(), "test", {})()
assert not tracing.on()
assert not [name for name in sys.modules if name.startswith(("opentelemetry.sdk", "opentelemetry.exporter"))]
"""
    subprocess.run([sys.executable, "-c", program], check=True, env={})


def test_span_parent_is_the_current_span_or_the_given_one(spans: Spans) -> None:
    with tracing.span(spans.tracer, "call", parent=ABOVE):
        inside = tracing.traceparent()
        with tracing.span(spans.tracer, "write", took_s=2.0):
            pass
    with tracing.span(spans.tracer, "later", parent=inside):
        pass
    write, call, later = spans.get_finished_spans()
    assert {format(span.context.trace_id, "032x") for span in (write, call, later)} == {TRACE}
    assert write.parent == call.context
    assert later.parent is not None
    assert later.parent.span_id == call.context.span_id
    assert write.end_time - write.start_time >= 2e9
    assert tracing.traceparent() == ""


@pytest.mark.parametrize("parent", ["", NOT_KEPT, "nonsense"])
def test_children_of_untraced_work_are_untraced(spans: Spans, parent: str) -> None:
    with tracing.span(spans.tracer, "call", parent=parent), tracing.span(spans.tracer, "write"):
        assert tracing.traceparent() == ""
    assert tracing.begin(spans.tracer, "assignment", parent=parent) is None
    with tracing.span(spans.tracer, "another"):
        pass
    assert spans.names() == ["another"]


def test_detached_work_has_no_parent_span(spans: Spans) -> None:
    with tracing.span(spans.tracer, "call", parent=ABOVE):
        with tracing.apart(), tracing.span(spans.tracer, "loop"):
            pass
        with tracing.span(spans.tracer, "write"):
            pass
    loop, write, call = spans.get_finished_spans()
    assert loop.parent is None
    assert write.parent == call.context


def test_spans_record_the_error_reason_but_not_its_message(spans: Spans) -> None:
    with pytest.raises(Conflict), tracing.span(spans.tracer, "write"):
        raise Conflict("the password is hunter2", reason="RevisionMismatch")
    (span,) = spans.get_finished_spans()
    assert (span.status.status_code, span.status.description) == (StatusCode.ERROR, "RevisionMismatch")
    assert "hunter2" not in span.to_json()


def test_sampler_applies_ratio_and_rate_limit() -> None:
    drawn = iter([0.1, 0.3, 0.2, 0.25])
    assert [tracing.Sampler(0.25, draw=lambda: next(drawn)).wanted() for _ in range(4)] == [True, False, True, False]
    now_s = 0.0
    beginnings = tracing.Sampler(spans_per_s=10, seconds=lambda: now_s)
    for _ in range(15):  # a trace that has started is still sampled
        assert beginnings.wanted() or beginnings._left < 1
        beginnings.count()
    assert not beginnings.wanted()
    now_s = 0.55
    assert not beginnings.wanted()
    now_s = 0.65
    assert beginnings.wanted()


@pytest.mark.parametrize(
    ("ours", "environment", "expected"),
    [
        ("", {}, ""),
        ("http://c:4317", {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://other:4317"}, "http://c:4317"),
        ("", {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://other:4317"}, "http://other:4317"),
        ("", {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://a:1", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": "http://b:2"}, "http://b:2"),
        ("", {"OTEL_EXPORTER_OTLP_ENDPOINT": "http://a:4318", "OTEL_EXPORTER_OTLP_PROTOCOL": "http/protobuf"}, ""),
        ("http://c:4317", {"OTEL_SDK_DISABLED": "true"}, ""),
    ],
)  # fmt: skip
def test_endpoint_selection(ours: str, environment: dict[str, str], expected: str) -> None:
    assert exporting.endpoint_of(TracingConfig(otlp_endpoint=ours), environment) == expected


def test_an_endpoint_without_a_scheme_is_refused() -> None:
    variable = "CLOUDLESS_TRACING_OTLP_ENDPOINT"
    with pytest.raises(InvalidArgument, match=f"{variable}.*http://HOST:PORT"):
        from_environment(CtlConfig, {variable: "localhost:4317"})
    assert from_environment(CtlConfig, {variable: "https://c:4317"}).tracing.otlp_endpoint == "https://c:4317"


def test_collector_outage_is_logged_once_and_does_not_block() -> None:
    program = """
import time
from opentelemetry import trace
from cloudless.config import TracingConfig
from cloudless.observe import exporting, tracing
told = []
config = TracingConfig(otlp_endpoint="http://127.0.0.1:9")
stop = exporting.configure(config, "test", {}, tell=lambda *word: told.append(word), timeout_s=0.2)
for _ in range(5000):  # more than there is room for
    with tracing.span(trace.get_tracer("test"), "call"):
        pass
while not told:
    time.sleep(0.01)
stop()
assert not tracing.on()
((endpoint, cause),) = told
assert endpoint == config.otlp_endpoint
assert "UNAVAILABLE" in cause or "DEADLINE_EXCEEDED" in cause, cause
"""
    environment = {"GRPC_VERBOSITY": "NONE", "OTEL_BSP_SCHEDULE_DELAY": "200"}  # ms until a batch is sent
    done = subprocess.run([sys.executable, "-c", program], env=environment, capture_output=True)
    assert (done.returncode, done.stdout, done.stderr) == (0, b"", b"")


def test_the_trace_of_an_entry_changes_no_state() -> None:
    command = commands.PutUser(User(name="alice"))
    plain, traced = (
        log_entry.encode(log_entry.Entry(schemas.SCHEMA, "r", 1, "user/a", command, traceparent))
        for traceparent in ("", ABOVE)
    )
    assert traced.startswith(plain[:2])  # the schema is the same, so every version can read the entry
    without, with_it = (machine.apply(State.empty("t"), data, index=1, term=1) for data in (plain, traced))
    assert state_hash(with_it.state) == state_hash(without.state)
    assert (without.traceparent, with_it.traceparent) == ("", ABOVE)


async def test_the_store_knows_the_traces_of_the_last_entries(spans: Spans, tmp_path) -> None:
    store = await Store.open(tmp_path, machine=FabricMachine("t"), clock=SystemClock())
    with tracing.span(spans.tracer, "call"):
        traced = tracing.traceparent()
        first = await store.propose(commands.PutUser(User(name="alice")), actor="user/a")
    tracing.switch(None)
    second = await store.propose(commands.PutUser(User(name="bob")), actor="user/a")
    found = [store.traceparent(result.revision) for result in (first, second)]
    assert found == [traced, ""]
    assert store.traceparent(second.revision + 1) == ""
    await store.close()


async def test_replica_work_shares_one_parent_span_until_ready(spans: Spans, monkeypatch) -> None:
    monkeypatch.setattr(traces, "_tracer", spans.tracer)
    assignment = Assignment(replica_id="web-1", workload="web", namespace="default")
    trace = traces.ReplicaTrace()
    assert trace.parent is None
    trace.begin(assignment, "")
    assert trace.parent == ""
    trace.begin(assignment, ABOVE)
    assert trace.parent is not None
    assert TRACE in trace.parent
    trace.reported(ReplicaPhase.RUNNING)
    assert spans.names() == []
    trace.reported(ReplicaPhase.READY)
    assert trace.parent is None
    monkeypatch.setattr(traces, "SPAN_S_MAX", 0.0)
    trace.begin(assignment, ABOVE)
    await eventually(lambda: trace.parent is None)
    assert [span.attributes["outcome"] for span in spans.get_finished_spans()] == ["Ready", "TakesLong"]


def test_changed_traceparent_is_not_a_replica_change() -> None:
    known: list[str | None] = [ABOVE, None]
    book = StatusReports(lambda _: known.pop(0))
    book.put("web-1", ReplicaStatus())
    version = book.version
    book.put("web-1", ReplicaStatus())
    assert book.version == version
    assert [observation.traceparent for observation in book.everything()] == [ABOVE]


def test_work_within_an_unsampled_call_never_looks_up_the_current_span(
    spans: Spans, monkeypatch: pytest.MonkeyPatch
) -> None:
    tracing.switch(tracing.Sampler(ratio=0))
    with tracing.span(spans.tracer, "call") as call:
        lookups = mock.Mock(wraps=tracing.trace.get_current_span)
        monkeypatch.setattr(tracing.trace, "get_current_span", lookups)
        with tracing.span(spans.tracer, "write"):
            assert (tracing.traceparent(), tracing.exemplar(call), lookups.call_count) == ("", None, 0)
        with tracing.span(spans.tracer, "caused elsewhere", parent=ABOVE):
            assert TRACE in tracing.traceparent()
    assert spans.names() == ["caused elsewhere"]
