"""Workflow specs with arbitrary fields, as a client could send them: violations, or a graph that starts."""

from __future__ import annotations

import contextlib
import dataclasses
import random
from typing import Any

from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from cloudless.api.v1 import convert, workflow_pb2
from cloudless.core.spec import Metadata
from cloudless.errors import CloudlessError
from cloudless.manifest import Source, parse, schema
from cloudless.resources.workflow.compiler import compile_workflow
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.testing.workflow.workflows import Runs

SEED = """apiVersion: cloudless.dev/v1
kind: Workflow
metadata: {name: w}
spec:
  mail: {url: "smtp://mail.example.com", sender: a@example.com}
  providers: [{name: p, url: "https://example.com/v1"}]
  prompts: [{name: a, version: 1, text: hello}]
  steps:
    - {name: a, set: {x: 1}}
    - {name: b, needs: a, ai: {provider: p, promptRef: {name: a}}, retry: {maxRetries: 1}}
    - {name: c, http: {url: "https://example.com/${{ input }}"}, forEach: {items: 2}, catch: [{codes: a}]}
    - {name: d, form: {notify: [{mail: a@example.com}]}, interrupts: [{after: 1s}]}
    - {name: e, job: {containers: [{name: a, image: busybox, command: [sh, -c, "true"]}]}}
    - name: f
      steps:
        - {name: a, switch: [{when: "false", next: b}, {next: c}]}
        - {name: b, wait: {message: a}, next: [a, c]}
        - {name: c, worker: {type: a}, loop: {maxRounds: 2}, checks: [{name: a, cel: "true"}]}
"""
SPEC = parse([Source("w", SEED)]).documents[0].spec
TEXTS = (
    *("", " ", "a", "b", "c", "1", "1s", "true", "user/a", "a.b", "${{", "${{ }}", "$${{", "${{ steps.a.output }}"),
    *("{", "{}", "[]", "null", "NaN", '"\\ud800"', '"${{ item }}"', '{"a":"${{ 1 + }}"}', "[" * 2000, "\0", "²"),
    *("http://[", "http://a:b", "https://a/${{ 1 }}", "* * * * *", "-c", "x" * 5000),
)


def arbitrary(kind: schema.Type, old: Any, rng: random.Random) -> Any:
    if kind.kind == "object":
        return changed(old or kind.cls(), rng)
    if kind.kind in ("list", "names"):
        at = rng.randrange(len(old)) if old and rng.random() < 0.9 else len(old)
        item = arbitrary(kind.item or schema.Type("text"), old[at] if at < len(old) else None, rng)
        return (*old[:at], item, *old[at + 1 :])
    if kind.kind == "map":
        return {rng.choice(TEXTS): rng.choice(TEXTS)}
    if kind.kind == "choice":
        return rng.choice(list(kind.cls))
    if kind.kind == "switch":
        return not old
    return rng.choice((-1, 0, 1, 2**31 - 1) if kind.kind == "number" or isinstance(old, int) else TEXTS)


def changed(value: Any, rng: random.Random) -> Any:
    fields = schema.fields(type(value))
    used = [each for each in fields if getattr(value, each.attribute)]
    deeper = [each for each in used if each.key == "steps"]
    if not fields:
        return value
    field = rng.choice(rng.choice((fields, used or fields, deeper or fields, deeper or used or fields)))
    return dataclasses.replace(value, **{field.attribute: arbitrary(field.type, getattr(value, field.attribute), rng)})


@settings(max_examples=300, deadline=None, suppress_health_check=list(HealthCheck))
@given(st.integers(0, 2**32), st.integers(1, 3))
def test_arbitrary_fields(seed: int, changes: int) -> None:
    rng, spec = random.Random(seed), SPEC
    for _ in range(changes):
        spec = changed(spec, rng)
    spec = convert.decode(convert.encode(spec, workflow_pb2.WorkflowSpec), WorkflowSpec, workflow_pb2.WorkflowSpec)
    compiled = compile_workflow(Metadata("w"), spec)
    assert (compiled.definition is None) is bool(compiled.violations)
    if compiled.definition is not None:
        runs = Runs(settles=False)
        runs.publish("w", compiled.definition)
        with contextlib.suppress(CloudlessError):
            runs.start("w", "x")
            for _ in range(3):
                runs.turn(runs.now_ms + 10_000)
