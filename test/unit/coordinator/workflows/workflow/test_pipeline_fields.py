"""Sensors, data intervals, redaction and lifecycle events, from a manifest to a run."""

from __future__ import annotations

import json

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.coordinator.workflows.api import views
from cloudless.core.spec import StepAttempt, WorkloadSpec
from cloudless.core.spec_schema import spec_schema_of
from cloudless.core.syntax import cron
from cloudless.testing.workflow.manifests import from_yaml, problems
from cloudless.testing.workflow.workflows import START_MS, drive
from cloudless.workflow.engine.model.graph import Schedule
from cloudless.workflow.engine.model.run import Phase
from cloudless.workflow.engine.payloads import redaction
from cloudless.workflow.engine.schedules import timetable


def one_step(fields: str = "") -> str:
    return f"steps: [{{name: a, worker: {{type: t}}, {fields}}}]"


def test_a_sensor_is_only_a_timer_between_attempts_and_uses_no_retry() -> None:
    run = drive(from_yaml(one_step("sensor: {every: 10s, until: output.there}, retry: {maxRetries: 1}")))
    assert run.complete("a", {"there": False}).sleep(9999).active == []
    assert run.sleep(1).fail("a", "NotReady", business=True, delay_ms=30_000).sleep(29_999).active == []
    assert run.sleep(1).fail("a").complete("a", {"there": True}).output == {"there": True}


def test_a_sensors_checkpoint_reaches_its_next_attempts_but_not_a_retry() -> None:
    run = drive(from_yaml(one_step("sensor: {every: 1s}, retry: {maxRetries: 1}, input: ['${{ step.checkpoint }}']")))
    assert run.input("a") == [None]
    run.fail("a", "NotReady", payload='{"error":{"checkpoint":{"job":7}}}').sleep(1000)
    assert run.input("a") == run.fail("a", "NotReady").sleep(1000).input("a") == [{"job": 7}]
    assert run.fail("a").input("a") == [None]


def test_a_sensor_looks_once_more_at_its_timeout_and_is_then_not_retried() -> None:
    run = drive(from_yaml(one_step("sensor: {every: 1h, timeout: 5s}, retry: {maxRetries: 3}")))
    run.fail("a", "NotReady").sleep(5000).fail("a", "NotReady")
    assert (run.phase, run.run.header.failure.code) == (Phase.FAILED, "SensorTimeout")


def test_not_ready_is_an_ordinary_error_of_other_steps() -> None:
    assert drive(from_yaml(one_step())).fail("a", "NotReady").phase is Phase.FAILED


@pytest.mark.parametrize(
    ("schedule", "date", "start", "end"),
    [
        ("cron: 0 3 * * *, timeZone: Europe/Berlin", "2026-03-29", "2026-03-28T02:00", "2026-03-29T01:00"),
        ("cron: 0 0 * * MON-FRI", "2026-01-05", "2026-01-02T00:00", "2026-01-05T00:00"),
        ("cron: '@monthly'", "2026-03-10T12:00", "2026-02-01T00:00", "2026-03-01T00:00"),
        ("every: 90m, start: 2026-01-01T00:10:00Z", "2026-01-01", "2025-12-31T22:40", "2026-01-01T00:10"),
    ],
)
def test_the_data_interval_of_a_date_reaches_a_called_workflow(schedule: str, date: str, start: str, end: str) -> None:
    main = from_yaml(f"schedule: {{{schedule}}}\nsteps: [{{name: a, call: {{workflow: inner}}}}]")
    inner = from_yaml("steps: [{name: a, set: {i: '${{ [run.intervalStart, run.intervalEnd] }}'}}]")
    run = drive(main, called={"inner": inner}, date_ms=timetable.run_time(main.schedule, date))
    assert run.output == {"i": [f"{start}:00Z", f"{end}:00Z"]}


@given(st.sampled_from(["* * * * *", "*/7 2 * * *", "30 2 * * 0", "0 0 29 2 *"]), st.integers(10**12, START_MS))
def test_an_interval_is_the_last_two_due_times(expression: str, at_ms: int) -> None:
    schedule = Schedule(expression, "Europe/Berlin")
    assert timetable.interval(schedule, at_ms) == cron.due_between(timetable.as_cron(schedule), 0, at_ms, 2)


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("to <o'neil+x@mail.example.org>, 'jürgen@bücher.example'.", "to <***>, '***'."),
        ("4111 1111 1111 1111 12/28", "*** 12/28"),
        ("2025 5555-5555-5555-4444", "2025 ***"),
        ("2026 5555-5555-5555-4444", "***"),  # the first four groups pass the check too
        ("card_378282246310005,3782 822463 10005", "card_***,***"),
        ("4111111111111112 1800000000002 0.4111111111111111 react@18.2.0 app@sha256:ab", None),
        ("+14155552671, +44 20 7946 0958, +49 (0)30 1234-567 or 0049 30 1234567.", "***, ***, *** or ***."),
        ("(415) 555-2671; 415.555.2671; 1-800-555-0199; 415 555 2671", "***; ***; ***; ***"),
        ("tel:020 7946 0958, 030/1234567, 06 12 34 56 78, (02) 9876 5432", "tel:***, ***, ***, ***"),
        ('{"ssn":"078-05-1120"} ssn=219 09 9999.', '{"ssn":"***"} ssn=***.'),
        ("2026-01-02T03:04:05.123456789+01:00 01/02/2026 1200 03.04.2026 10.200.100.1000 192.168.1.10", None),
        ("4155552671 078051120 000-12-3456 v1.415-555-2671 +52.5200066 200 123 4567 0.123456789 +1000", None),
        ("0123abcd-0123-4567-8901-012345678901 order-415-555-2671", None),
        pytest.param("+1 " * 50_000 + "x0" * 50_000, None, id="long number"),
        pytest.param("a" * 100_000 + "@" + "b." * 50_000, None, id="long"),
    ],
)
def test_patterns(text: str, shown: str | None) -> None:
    assert redaction.redact(text, redaction.PATTERNS) == (shown or text)


def test_the_order_of_patterns_leaves_no_part_of_a_card() -> None:
    assert redaction.redact("+1 4111 1111 1111 1111", ["phone", "card"]) == "+1 ***"


@pytest.mark.parametrize(("pattern", "schema"), [("email", 17), ("card", 17), ("phone", 18), ("ssn", 18)])
def test_a_job_runs_only_on_an_agent_that_knows_its_patterns(pattern: str, schema: int) -> None:
    assert spec_schema_of(WorkloadSpec(step=StepAttempt(run=1, redact=(pattern,)))) == schema


def test_a_log_is_redacted_across_its_chunks() -> None:
    redactor = redaction.LogRedactor(["email"])
    shown = [redactor.feed(bytes([each])) for each in b"\xff ada@example.org\nbob@example.org"]
    assert b"".join(shown) + redactor.feed(b"", last=True) == b"\xff ***\n***"


def test_views_are_redacted_and_the_task_gets_the_real_values() -> None:
    values = {"note": "ask ada@example.org", "number": 4111111111111111, "count": 3}
    run = drive(from_yaml("redact: [email, card]\n" + one_step("input: '${{ input }}'")), values)
    assert run.input("a") == values
    run.complete("a", values)
    shown = views.detailed(run.graph, run.run, None)
    assert json.loads(shown.output_json) == {"note": "ask ***", "number": "***", "count": 3}
    everything = str([shown, views.context(run.graph, run.run), views.history(run.graph, run.run, run.history)])
    assert "ada@" not in everything
    assert "41111111" not in everything


def test_events_report_the_start_each_first_wait_and_the_end() -> None:
    spec = """
    steps:
    - {name: a, worker: {type: t}, sensor: {until: output}}
    - {name: b, needs: [a], wait: {after: 1s}, loop: {maxRounds: 5}}
    - {name: c, needs: [b], wait: {message: go}}
    - {name: d, needs: [c], form: {schema: {}}}
    """
    run = drive(from_yaml(spec))
    for ready in (False, False, True):
        run.complete("a", ready).sleep(60_000)
    run.deliver("c").complete("d", {})
    assert [f"{each.type}: {each.description}" for each in run.runs.events] == [
        "workflow.run_started: run 1 started",
        "workflow.run_waiting: run 1 waits for a sensor at step a",
        "workflow.run_waiting: run 1 waits for a timer at step b",
        "workflow.run_waiting: run 1 waits for a message at step c",
        "workflow.run_waiting: run 1 waits for a user at step d",
        "workflow.run_succeeded: run 1 succeeded",
    ]


def test_the_context_does_not_show_an_interrupt_as_a_step() -> None:
    spec = "steps: [{name: a, worker: {type: t}, interrupts: [{after: 1h, next: b}]}, {name: b, set: {x: 1}}]"
    run = drive(from_yaml(spec))
    assert list(json.loads(views.context(run.graph, run.run).steps_json)) == ["a", "b"]


@pytest.mark.parametrize(
    ("spec", "step", "problem"),
    [
        ("", "forEach: {items: 3}, when: item > 1", "when applies to the whole step, so it cannot read item"),
        ("", "pool: a/b", "not the name of a pool"),
        ("", "poolSlots: 2", "has no pool"),
        ("", "sensor: {every: 1ms}", "sensor.every: "),
        ("redact: [address]", "", "not a known pattern"),
        ("schedule: {cron: '@daily', every: 1h}", "", "mutually exclusive"),
        ("schedule: {every: 1s}", "", "out of range"),
        ("schedule: {every: 1h, start: soon}", "", "not a date"),
        ("schedule: {every: 1h, start: 2026-02-01, end: 2026-01-01}", "", "ends before it starts"),
        ("schedule: {every: 1h, input: {a: '${{ run.date }}'}}", "", "cannot contain an expression"),
        ("schedule: {every: 1h, input: {}}\ninputSchema: {required: [a]}", "", "does not match inputSchema"),
        ("startOn: [{datasets: [a]}]\ninputSchema: {type: object, required: [a]}", "", "a dataset starts have none"),
        ("startOn: [{datasets: [a], message: b}]", "", "mutually exclusive"),
    ],
)
def test_refusals(spec: str, step: str, problem: str) -> None:
    (found,) = problems(f"{spec}\n{one_step(step)}")
    assert problem in found
