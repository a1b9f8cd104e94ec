"""The CEL library gives the same results from another process. test/installs borrows it on Python 3.15."""

import os
import sys
from pathlib import Path

import pytest

from cloudless.coordinator.access.core.policy import cel as policy
from cloudless.errors import Internal
from cloudless.host.expression_libraries import remote
from cloudless.release import checkout
from cloudless.release.installation import Installation
from cloudless.testing.workflow.expressions import CEL, evaluated, generate
from cloudless.workflow.engine.model.graph import Language
from cloudless.workflow.expressions.cel import compiler, functions, syntax
from cloudless.workflow.expressions.context import ExpressionError

EXPRESSIONS = [
    *(generate(CEL, seed) for seed in range(150)),
    "timestamp('2027-01-02T03:04:05.678Z') + duration('36h1ms')",
    "timestamp('2027-01-02T03:04:05Z') - timestamp('2027-02-02T00:00:00.5Z')",
    "string(bytes('é') + b'x')",
    "string(18446744073709551615u - 1u)",
    "'a,b'.split(',')",
    "math.isNaN(0.0 / 0.0)",
    "9223372036854775807 + 1",
    "1 +",
    "'\\ud800'",
]
POLICIES = ["spec.replicas > 1", "spec.missing == 1", "spec.names", "spec.names.all(n, n != 'b')", "1 + 1", "spec."]


@pytest.fixture
def server():
    started = remote.Server([Path(sys.executable)], os.environ)
    yield started
    started._process.kill()
    started._process.communicate()
    forget_programs()


def forget_programs():
    for cached in (compiler.compiled, functions._program, policy._compiled):
        cached.cache_clear()


def outcomes(evaluate, texts):
    forget_programs()
    found = []
    for text in texts:
        try:
            found.append(repr(evaluate(text)))
        except (ExpressionError, policy.Unfit) as error:
            found.append(f"error: {error}")
    return found


def test_workflows_get_the_same_values_and_errors(server, monkeypatch):
    def evaluate(text):
        return evaluated(Language.CEL, text)

    own = outcomes(evaluate, EXPRESSIONS)
    assert 5 < sum(each.startswith("error") for each in own) < len(own) / 2
    monkeypatch.setattr(syntax, "environment", lambda: remote.Environment(server, tuple("abcd"), True))
    assert outcomes(evaluate, EXPRESSIONS) == own


def test_policies_get_the_same_decisions(server, monkeypatch):
    def evaluate(text):
        return policy.compiled(text).holds(policy.scope_of({"spec": {"replicas": 2, "names": ["a", "b"]}}))

    own = outcomes(evaluate, POLICIES)
    assert {"True", "False"} < set(own)
    monkeypatch.setattr(policy, "_environment", lambda: remote.Environment(server, ("spec",), False))
    assert outcomes(evaluate, POLICIES) == own


def test_a_lost_process_is_no_result_of_an_expression_and_is_replaced(server):
    program = remote.Environment(server, ("a",), False).compile("a + 1")
    server._process.kill()
    server._process.wait()
    with pytest.raises(Internal):
        program.eval({"a": 1})
    assert program.eval({"a": 1}).plain_value() == 2


def test_the_fetched_version_is_the_tested_one():
    assert remote.PIN in checkout.beside("constraints/constraints.txt").read_text().split()


def test_it_looks_for_releases_where_they_are_installed():
    installations = (Installation(home=Path("~")), Installation())
    assert tuple(str(each.current / "bin/python") for each in installations) == remote.RELEASE_PYTHONS
