"""Workflow manifests: what they compile to, shown by running it, and where their problems are reported."""

from __future__ import annotations

import json
import textwrap
from pathlib import Path

import pytest

from cloudless.api.v1 import convert, workflow_pb2
from cloudless.manifest import Source, encode, parse
from cloudless.resources.workflow import job_steps
from cloudless.resources.workflow.compiler import compile_workflow
from cloudless.resources.workflow.manifest import WorkflowManifest
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.testing.workflow.workflows import drive
from cloudless.workflow.engine.model.graph import Definition
from cloudless.workflow.engine.model.run import Phase

EXAMPLES = Path(__file__).parents[5] / "config" / "examples" / "workflows"
HEADER = "apiVersion: cloudless.dev/v1\nkind: Workflow\nmetadata: {name: w, namespace: shop}\nspec:\n"
W = "worker: {type: t}"
HOUR_MS = 3_600_000


def parsed(spec: str):
    return parse([Source("w.yaml", HEADER + textwrap.indent(textwrap.dedent(spec).strip("\n"), "  "))])


def manifest(spec: str | Path) -> WorkflowManifest:
    found = parse([Source(spec.name, spec.read_bytes())]) if isinstance(spec, Path) else parsed(spec)
    assert found.problems == ()
    return found.of(WorkflowManifest)[0]


def compiled(spec: str | Path) -> Definition:
    document = manifest(spec)
    return compile_workflow(document.metadata, document.spec).definition


def steps(*each: str) -> str:
    return "steps:\n" + "".join(f"- {{{step}}}\n" for step in each)


@pytest.mark.parametrize("file", sorted(EXAMPLES.iterdir()), ids=lambda file: file.name)
def test_an_example_survives_the_wire_and_get(file: Path) -> None:
    document = manifest(file)
    data = convert.encode(document.spec, workflow_pb2.WorkflowSpec)
    assert convert.decode(data, WorkflowSpec, workflow_pb2.WorkflowSpec) == document.spec
    again = parse([Source("again.yaml", encode.to_yaml(encode.document(document)))])
    assert again.problems == ()
    assert again.documents[0].spec == document.spec


def test_json_values_keep_their_types() -> None:
    value = "{on: no, day: 2030-01-31, zip: 01234, n: 9007199254740993, f: 1e3, t: true, x: null, e: [], s: '7'}"
    document = manifest(steps(f"name: a, steps: [{{name: b, {W}, input: {value}}}, {{name: c, {W}, input: 0}}]"))
    assert json.loads(document.spec.steps[0].steps[0].input_json) == {
        "on": "no", "day": "2030-01-31", "zip": "01234", "n": 2**53 + 1, "f": 1000.0, "t": True, "x": None, "e": [],
        "s": "7",
    }  # fmt: skip
    assert parse([Source("w", encode.to_yaml(encode.document(document)))]).documents[0].spec == document.spec


def test_the_report_example_runs() -> None:
    definition, spec = compiled(EXAMPLES / "report.yaml"), manifest(EXAMPLES / "report.yaml").spec
    run = drive(definition)
    assert run.active == ["count", "count"]
    job = job_steps.filled(job_steps.find_step(spec, "count").job, run.input("count"))
    assert job.containers[0].env[0].value == "north"
    for _ in range(3):
        run.complete("count", {"rows": 5})
    assert run.input("summary")["prompt"].endswith('[{"rows":5},{"rows":5},{"rows":5}]')
    run.complete("summary", {"text": "fine"})
    assert run.input("review") == {"title": "Publish the report of 2027-01-15?", "input": {"text": "fine"}}
    assert run.complete("review", {"approved": True}).output == {"approved": True}


def test_the_payment_example_runs() -> None:
    definition, order = compiled(EXAMPLES / "payment.yaml"), {"order": "A", "amount": 2.5}
    assert drive(definition, order | {"amount": 0}).succeeded == ["route", "free"]
    declined = drive(definition, order).fail("charge", "CardDeclined", business=True)
    assert declined.run.header.failure.message == "order A was not paid"
    paid = drive(definition, order).complete("charge").sleep(25 * HOUR_MS)
    assert paid.active == ["confirmed", "remind"]
    assert paid.token("confirmed").key == "A"
    assert paid.complete("remind").deliver("confirmed", {"at": 1}).output == {"at": 1}
    assert drive(definition, order).complete("charge").sleep(72 * HOUR_MS).run.header.failure.code == "NotPaid"


def test_branches_of_next_meet_once_and_may_loop() -> None:
    definition = compiled(
        "vars: {n: 0}\noutput: ${{ vars.n }}\n"
        + steps(
            'name: count, set: {n: "${{ vars.n + 1 }}"}, next: [left, right]',
            f"name: left, {W}, next: again",
            f"name: right, {W}, next: again",
            "name: again, switch: [{when: vars.n < 2, next: count}, {next: done}]",
            "name: done, end: {}",
        )
    )
    run = drive(definition)
    for _ in range(2):
        assert run.complete("left").active == ["right"]
        run.complete("right")
    assert (run.output, run.succeeded.count("again")) == (2, 2)


def test_nested_steps_see_outer_results_and_their_own_variables() -> None:
    run = drive(
        compiled(
            f"""
            steps:
            - {{name: list, {W}}}
            - name: each
              needs: list
              forEach: {{items: "${{{{ steps.list.output }}}}"}}
              vars: {{twice: "${{{{ item * 2 }}}}"}}
              steps:
              - {{name: inner, set: {{twice: "${{{{ vars.twice + size(steps.list.output) }}}}"}}}}
              output: ${{{{ steps.inner.output.twice }}}}
            """
        )
    )
    assert (run.complete("list", [1, 2]).output, run.variables) == ([4, 6], {})


@pytest.mark.parametrize(
    ("loop", "rounds"),
    [("{until: output.done}", 2), ("{while: index < 3}", 3), ("{while: false}", 0), ("{maxRounds: 4}", 4)],
)
def test_loops(loop: str, rounds: int) -> None:
    run = drive(compiled(steps(f"name: a, {W}, loop: {loop}")))
    for number in range(rounds):
        run.complete("a", {"done": number == 1})
    assert run.phase is Phase.SUCCEEDED


def test_errors_and_trigger_rules() -> None:
    definition = compiled(
        "onError: Incident\n"
        + steps(
            f"name: stuck, {W}",
            f"name: tolerated, {W}, onError: Continue",
            f"name: cleanup, {W}, needs: tolerated, trigger: oneFailed",
            f'name: slow, {W}, interrupts: [{{after: 1m, code: Late}}], catch: [{{output: "${{{{ error.code }}}}"}}]',
            f"name: skipped, {W}, when: false",
        )
    )
    run = drive(definition).fail("tolerated").complete("cleanup", 1).sleep(60_000)
    assert run.complete("stuck", 2).output == {"stuck": 2, "cleanup": 1, "slow": "Late", "skipped": None}
    assert drive(definition).fail("stuck").incidents == {"stuck": "Failed"}


def test_retries_back_off_and_a_timeout_fails_the_attempt() -> None:
    run = drive(compiled(steps(f"name: a, {W}, timeout: 1m, retry: {{maxRetries: 2, delay: 10s, factor: 1.5}}")))
    assert run.fail("a").sleep(10_000).fail("a").sleep(14_999).active == []
    assert run.sleep(1).active == ["a"]
    assert run.sleep(60_000).run.header.failure.code == "Timeout"


def test_calls_and_messages() -> None:
    child = compiled(
        steps('name: tell, publish: {message: m, key: 7, payload: "${{ input }}"}', "name: x, set: {y: 1}")
    )
    run = drive(compiled(steps("name: a, call: {workflow: child}, input: [1]")), called={"child": child})
    assert run.output == {"tell": None, "x": {"y": 1}}
    assert [(each.name, each.key, each.payload) for each in run.runs.published] == [("m", "7", "[1]")]


def test_secrets_and_fixed_text_stay_out_of_templates() -> None:
    run = drive(
        compiled(
            "prompts: [{name: p, version: 1, text: old}, {name: p, version: 2, text: 'new ${{ input }}'}]\n"
            + steps(
                "name: ask, ai: {provider: local, promptRef: {name: p}, schema: {const: '${{ input }}'}}",
                "name: get, http: {url: 'https://example.com/${{ input }}',"
                " secretHeaders: [{name: X-Key, secretKeyRef: {name: api, key: token}}]}",
            )
        ),
        "a/b",
    )
    ask = run.input("ask")
    assert (ask["prompt"], ask["promptVersion"], ask["schema"]) == ("new a/b", 2, {"const": "${{ input }}"})
    assert ask["provider"]["url"] == "http://local.shop.svc.cloudless/v1"
    assert run.input("get")["url"] == "https://example.com/a%2Fb"
    assert run.graph.nodes["get"].work.headers == {"secret:header:X-Key": "api/token"}


def test_notifications_and_lineage_run_beside_the_steps() -> None:
    run = drive(
        compiled(
            "mail: {url: 'smtps://mail.example.com', sender: a@example.com}\nlineage: {url: 'http://marquez/api'}\n"
            + steps("name: ok, approval: {notify: [{mail: '${{ input }}'}]}")
        ),
        "b@example.com",
    )
    assert run.active == [":lineage", ":lineage", "ok", "ok:notify0"]
    assert run.input("ok:notify0")["mail"].items() >= {"port": 465, "to": ["b@example.com"]}.items()


def job(container: str, more: str = "") -> str:
    return f"name: b, job: {{containers: [{{name: c, image: busybox, {container}}}]{more}}}"


@pytest.mark.parametrize(
    ("step", "path", "words"),
    [
        ("name: b", "", "none of job"),
        (f"name: b, {W}, end: {{}}", ".end", "mutually exclusive"),
        (f"name: a, {W}", ".name", "another step"),
        (f"name: b.c, {W}", ".name", "not a valid step name"),
        (f"name: b, {W}, needs: aa", ".needs[0]", "did you mean 'a'"),
        (f"name: b, {W}, needs: b", ".needs", "b needs b"),
        (f"name: b, {W}, needs: a, next: a", ".needs", "both needs and next"),
        (f"name: b, {W}, next: a", ".name", "is unreachable"),
        (f"name: b, {W}, trigger: allDone", ".trigger", "add needs"),
        (f"name: b, {W}, when: '1 +'", ".when", "correct the expression"),
        (f"name: b, {W}, input: {{x: ['${{{{ steps.c.output }}}}']}}", ".input.x[0]", "no step 'c'"),
        (f"name: b, {W}, input: '${{{{ steps.a.output }}}}'", ".input", "add a to the needs of b"),
        (f"name: b, {W}, input: '${{{{ item }}}}'", ".input", "item has no value"),
        (f"name: b, {W}, input: '${{{{ open'", ".input", "no closing"),
        (f"name: b, {W}, input: {10**30}", ".input", "out of range"),
        (f"name: b, {W}, checks: [{{name: c, cel: steps.b.output}}]", ".checks[0].cel", "write output"),
        (f"name: b, {W}, outputSchema: {{type: thing}}", ".outputSchema", "JSON Schema"),
        (f"name: b, {W}, outputSchema: string", ".outputSchema", "is an object"),
        (f"name: b, {W}, forEach: {{items: input.files}}", ".forEach.items", "a template"),
        (f"name: b, {W}, retry: {{delay: 1s}}", ".retry.maxRetries", "would not be retried"),
        ("name: b, set: {x: 1}, timeout: 1s", ".timeout", "has no timeout"),
        ("name: b, wait: {after: soon}", ".wait.after", "duration"),
        ("name: b, approval: {approvers: alice}", ".approval.approvers[0]", "user/NAME"),
        ("name: b, approval: {notify: [{mail: a@b.c}]}", ".approval.notify[0].mail", "no mail server"),
        ("name: b, approval: {notify: [{channel: '${{ input }}'}]}", ".approval.notify[0].channel", "not the name"),
        ("name: b, http: {url: 'ftp://x'}", ".http.url", "not a valid URL"),
        ("name: b, http: {url: 'http://${{ input }}/x'}", ".http.url", "host"),
        ("name: b, ai: {provider: mock, promptRef: {name: p}}", ".ai.promptRef", "no such name"),
        (job("command: [sh, -c, 'echo ${{ input }}']"), ".job.containers[0].command[2]", "env value"),
        (job("command: [env, /bin/bash, -euo, pipefail, -c], args: ['${{ input }}']"),
         ".job.containers[0].args[0]", "as code"),
        (job("args: [-c, '${{ input }}']"), ".job.containers[0].args[1]", "as code"),
        (job("command: [python3, -c, 'print(${{ input }})']"), ".job.containers[0].command[2]", "as code"),
        (job("command: [python3, -W, ignore, -c, '${{ input }}']"), ".job.containers[0].command[4]", "as code"),
        (job("command: [python3, '-cprint(${{ input }})']"), ".job.containers[0].command[1]", "as code"),
        (job("command: [node, '--eval=${{ input }}']"), ".job.containers[0].command[1]", "as code"),
        (job("command: [su, '-', app, -c, 'echo ${{ input }}']"), ".job.containers[0].command[4]", "as code"),
        (job("command: [ruby, -r, json, -e, a, -e, '${{ input }}']"), ".job.containers[0].command[6]", "as code"),
        (job("command: [php, -r, '${{ input }}']"), ".job.containers[0].command[2]", "as code"),
        (job("command: [sh, -c, 'echo $(B)'], substitution: Kubernetes,"
             " env: [{name: a.b, value: '${{ input }}'}, {name: B, value: $(a.b)}]"),
         ".job.containers[0].command[2]", "as code"),
        (job("substitution: Kubernetes, env: [{name: A, value: '${{ input }}'}, {name: A, value: $(A)x}]"),
         ".job.containers[0].env", "set twice"),
        (job("workingDir: '/${{ input }}'"), ".job.containers[0].workingDir", "cannot contain an expression"),
        (job("args: [x]", ", restartPolicy: {policy: Never}"), ".job.restartPolicy", "the step's retry"),
        (job("args: [x]", ", shareProcessNamespace: true"), ".job.shareProcessNamespace", "in one container"),
        (job("env: [{name: '='}]"), ".job.containers[0].env[0].name", "name"),
    ],
)  # fmt: skip
def test_a_problem_has_its_line_and_path(step: str, path: str, words: str) -> None:
    (problem,) = parsed(steps(f"name: a, {W}", step)).problems
    assert (problem.line, problem.path) == (7, f"spec.steps[1]{path}")
    assert words in str(problem)


@pytest.mark.parametrize("start", ["""sh, -c, 'echo "$1"', sh""", "python, -W, ignore, app.py, -c", "perl, -e, a"])
def test_an_argument_of_a_script_may_be_a_template(start: str) -> None:
    assert parsed(steps(job(f"command: [{start}, '${{{{ input }}}}']"))).problems == ()


@pytest.mark.slow
def test_limits() -> None:
    def chain(count: int) -> str:
        return steps(f"name: s0, {W}", *(f"name: s{n}, {W}, needs: s{n - 1}" for n in range(1, count)))

    def nested(depth: int) -> str:
        return steps("name: a, steps: [{" * (depth - 1) + f"name: a, {W}" + "}]" * (depth - 1))

    assert parsed(chain(1000)).problems == parsed(nested(16)).problems == ()
    assert "more than 1000 steps" in parsed(chain(1001)).problems[0].message
    assert "more than 16 levels" in parsed(nested(17)).problems[0].message
    copies = steps(*(f"name: s{n}, ai: {{provider: mock, promptRef: {{name: p}}}}" for n in range(100)))
    (problem,) = parsed(f"prompts: [{{name: p, version: 1, text: {'x' * 100_000}}}]\n{copies}").problems
    assert "larger than 4 MiB" in problem.message
