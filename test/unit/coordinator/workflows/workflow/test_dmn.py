"""DMN decisions, from the files to the result of a business rule task."""

from __future__ import annotations

import pytest

from cloudless.manifest import Source, parse
from cloudless.resources.workflow.compiler import compile_workflow
from cloudless.testing.workflow.bpmn import element, generate
from cloudless.testing.workflow.dmn import cell, decision, file, literal, process, table, with_decisions
from cloudless.testing.workflow.expressions import evaluated
from cloudless.testing.workflow.workflows import drive
from cloudless.workflow.engine.model.graph import Language

OVERLAPPING = (("> 0", "20"), ("> 1", "10"), ("> 2", "30"), ("> 9", "40"))
RANKED = element("output", "", cell("outputValues", "40, 30, 10, 20"))


def parsed(data, name="d.dmn"):
    return parse([Source("p.bpmn", process()), Source(name, data)])


def run(*contents, **variables):
    (workflow,) = parsed(file(*contents)).documents
    compiled = compile_workflow(workflow.metadata, workflow.spec)
    assert (compiled.violations, compiled.warnings) == ((), ())
    return drive(compiled.definition, variables)


def result(logic, **variables):
    return run(decision("d", logic), **variables).output["r"]


@pytest.mark.parametrize(
    ("policy", "aggregation", "x", "expected"),
    [
        ("UNIQUE", "", 1, 20),
        ("ANY", "", 1, 20),
        ("FIRST", "", 3, 20),
        ("PRIORITY", "", 2, 10),
        ("RULE ORDER", "", 3, [20, 10, 30]),
        ("OUTPUT ORDER", "", 3, [30, 10, 20]),
        ("COLLECT", "", 1, [20]),
        ("COLLECT", "SUM", 3, 60),
        ("COLLECT", "MIN", 3, 10),
        ("COLLECT", "MAX", 3, 30),
        ("COLLECT", "COUNT", 3, 3),
    ],
)
def test_hit_policies(policy, aggregation, x, expected):
    logic = table(*OVERLAPPING, outputs=RANKED, hitPolicy=policy, aggregation=aggregation)
    assert (result(logic, x=x), result(logic, x=0)) == (expected, None)


@pytest.mark.parametrize("policy", ["UNIQUE", "ANY"])
def test_a_broken_hit_policy_is_an_incident(policy):
    broken = run(decision("d", table(*OVERLAPPING, hitPolicy=policy)), x=2)
    assert list(broken.incidents) == ["rule"]
    assert "decision d: rules 1 and 2 both match" in repr(broken.token("rule"))


@pytest.mark.parametrize(
    ("tests", "matching", "others"),
    [
        ("-", [1, None], []),
        ('"a", "b"', ["b"], ["c", 1, None]),
        ('not("a", "b")', ["c", None], ["a", "b"]),
        ("]1..3], < 0", [3, -1], [1, "2", None]),
        ("not([1..3[)", [3], [1, None]),
        ("true", [True], [False, None, 1]),
        ("false", [False], [True, None]),
        ("null", [None], [0]),
        ("[1, limit]", [5], [2]),
        ('starts with(?, "a")', ["ab"], ["b", None]),
        ("not(? > 3) and ? > 1", [2], [1, 4]),
        ("x > limit", [6], [5]),
    ],
)
def test_unary_tests(tests, matching, others):
    assert [x for x in (*matching, *others) if result(table((tests, "true")), x=x, limit=5)] == matching


def test_several_outputs_defaults_and_dates():
    outputs = element("output", "", cell("defaultOutputEntry", "0"), name="a") + element("output", name="b")
    logic = table(('< date("2026-02-01")', "1", ""), outputs=outputs, type_ref="date")
    assert [result(logic, x=x) for x in ("2026-01-31", "2026-02-01")] == [{"a": 1, "b": None}, {"a": 0, "b": None}]


def test_required_decisions_and_knowledge_are_read_by_id_or_variable_and_stay_local():
    twice = element("encapsulatedLogic", "", element("formalParameter", name="n"), literal("2 * n"))
    knows = element("knowledgeRequirement", "", element("requiredKnowledge", href="#k"))
    done = run(
        decision("d", knows + literal("twice(Net Price) + base"), "net", "base"),
        decision("net", element("variable", name="Net Price") + literal("base + x"), "base"),
        decision("base", table(("-", "10"))),
        element("businessKnowledgeModel", "k", twice, name="twice"),
        x=1,
    )
    assert done.output == {"x": 1, "r": 32}


@pytest.mark.parametrize(
    ("content", "words"),
    [
        (decision("d", "\n\n" + literal("1 +")), "line 3: the expression cannot be read as FEEL"),
        (decision("d", literal("1", expressionLanguage="groovy")), "written in groovy"),
        (decision("d", literal("1"), "e") + decision("e", literal("1"), "d"), "requires itself"),
        (decision("d", literal("1"), "e"), "e is required"),
        (decision("d", "<relation/>"), "neither a decision table nor"),
        (decision("d", table(("1",))), "one entry for each column"),
        (decision("d", table(hitPolicy="BEST")), "BEST is not known"),
        (decision("d", table(outputs="<output/>" * 2)), "distinct names"),
        (decision("d", literal("1")) * 2, "not unique"),
        (decision("e", literal("1")), "no business rule task of these files links to the decision e"),
        ("", "has no decision"),
        ("<", "not well-formed"),
    ],
)
def test_refusals(content, words):
    (problem,) = parsed(file(content)).problems
    assert words in problem.message


@pytest.mark.parametrize(("name", "encoding"), [("d.dmn", "utf-16"), ("d.xml", "utf-8-sig")])
def test_a_file_is_recognized_by_name_or_content(name, encoding):
    xml = file(decision("d", literal('"Größe"')))
    assert parsed(xml.encode(encoding), name).documents[0].spec.bpmn.decisions == {"d": xml}


def test_a_stored_model_keeps_its_meaning():
    stored = """{"result_variable": "r", "names": ["f"], "decisions": [
        {"id": "k", "variable": "f", "logic": "2 * n", "parameters": ["n"]},
        {"id": "d", "variable": "d", "requires": ["k"], "logic": {
            "inputs": [{"expression": "x", "temporal": true}], "hit_policy": "PRIORITY",
            "outputs": [{"name": "a", "priorities": "4, 1", "default": "0"}, {"name": "b"}],
            "rules": [{"tests": ["?.day > 0"], "results": ["1", ""]},
                      {"tests": ["?.day > 1"], "results": ["f(2)", "5"]}]
        }}]}"""
    found = [evaluated(Language.DMN, stored, {"x": x})["r"] for x in ("2026-01-02", None)]
    assert found == [{"a": 4, "b": 5}, {"a": 0, "b": None}]


@pytest.mark.slow
def test_a_table_of_5000_rules_stays_within_the_limits():
    assert result(table(*((f"[{n}..{n + 1})", f'"zone {n}"') for n in range(5000))), x=4999) == "zone 4999"


def test_the_processes_of_the_simulator_have_decisions():
    assert any(with_decisions(generate(seed).xml).decisions for seed in range(5))
