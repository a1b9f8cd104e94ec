"""DMN files with random cells and damage: each gives problems, or a run that succeeds or has an incident."""

from __future__ import annotations

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.manifest import Source, parse
from cloudless.resources.workflow.compiler import compile_workflow
from cloudless.testing.workflow import dmn
from cloudless.testing.workflow.bpmn import element
from cloudless.testing.workflow.workflows import drive
from cloudless.workflow.expressions.feel.decisions import AGGREGATIONS, HIT_POLICIES

VALUES = st.sampled_from(["", "1", '"a"', "null", "true", "x", "?", "e", "e(1)", "[1..3]", "[x]", "{a: 1}", '@"P1D"'])
FORMS = st.sampled_from(["{}", "-", "not({})", "not({}, {})", "< {}", "{}, {}", "not({}) or {}", "{} in (> {})"])
TESTS = st.builds(str.format, FORMS, VALUES, VALUES)


@settings(max_examples=200, deadline=None, suppress_health_check=list(HealthCheck))
@given(
    rules=st.lists(st.tuples(TESTS, VALUES), max_size=4),
    policy=st.tuples(st.sampled_from(HIT_POLICIES), st.sampled_from(["", *AGGREGATIONS])),
    priorities=TESTS,
    required=VALUES,
    x=st.sampled_from([None, 1, "a", "2026-01-01", True, [1], {}]),
    dropped=st.integers(0, 100),
)
def test_any_table(*, rules, policy, priorities, required, x, dropped):
    output = element("output", "", dmn.cell("outputValues", priorities))
    table = dmn.table(*rules, outputs=output, type_ref="date", hitPolicy=policy[0], aggregation=policy[1])
    lines = dmn.file(dmn.decision("d", table, "e"), dmn.decision("e", dmn.literal(required))).splitlines()
    del lines[dropped : dropped + 2]
    parsed = parse([Source("p.bpmn", dmn.process()), Source("d.dmn", "\n".join(lines))])
    if not parsed.problems:
        (workflow,) = parsed.documents
        run = drive(compile_workflow(workflow.metadata, workflow.spec).definition, {"x": x})
        assert list(run.incidents) == ["rule"] or "r" in run.output
