"""Outside `test/bench`, no test asserts on elapsed real time or polls in its own loop with a deadline.

Such an assertion fails on a busy machine. Use virtual time (`simloop`), assert the cause or the order of events, or
make the wrong behaviour never finish. To wait, use `cloudless.testing.waiting`. The check reads one function at
a time, so it misses a duration that is measured in one function and asserted in another.
"""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

TESTS = Path(__file__).parents[2]
ELAPSED, POLLING = "asserts on elapsed real time", "polls in its own loop"
ALLOWED = {
    # The kernel or another process enforces these limits per real second.
    "test_runtime.py::test_the_cpu_quota_holds_within_a_tenth",
    "test_containerd_isolation.py::test_the_cpu_quota_holds_within_a_tenth",
    "test_wasm_runtime.py::test_looping_module_is_cpu_limited_and_stops_at_once",
    "test_log_shipping.py::test_a_real_server_gets_each_line_once_by_both_protocols_after_an_outage_and_beside_a_flood",
    # The 5 s are a promise to the owner of a real battery. It runs on a guest, outside the gate.
    "check_lent_hosts.py::check_batch_follows_the_plug",
    # These compare timestamps, not durations.
    "test_leases.py::test_boot_clock_is_at_least_the_monotonic_clock",
    "test_runtime.py::test_a_started_container_runs",
    # It models a client that retries and gives up.
    "history_clients.py::send",
}

CANDIDATE = re.compile(r"monotonic(_ns)?\(|perf_counter|\.time(_ns)?\(\)|asyncio\.timeout\(")
STOPWATCH = re.compile(r"(time\.)?(monotonic|perf_counter)(_ns)?")
WALL_CLOCK = re.compile(r"time\.time(_ns)?")
LOOP_CLOCK = re.compile(r".*loop(\(\))?\.time")
SLEEP = re.compile(r"(time|asyncio)\.sleep")
TIMEOUT = re.compile(r"asyncio\.timeout")
Function = ast.FunctionDef | ast.AsyncFunctionDef


def inside(node: ast.AST, kind) -> list:
    return [each for each in ast.walk(node) if isinstance(each, kind)]


def calls(node: ast.AST, name: re.Pattern) -> list[ast.Call]:
    return [call for call in inside(node, ast.Call) if name.fullmatch(ast.unparse(call.func))]


def has_real_loop(function: Function) -> bool:
    """Whether pytest runs it on its own loop. A decorator or a plain test function starts a simulated one."""
    is_test = isinstance(function, ast.AsyncFunctionDef) and function.name.startswith("test_")
    return is_test and all(ast.unparse(each).startswith("pytest.") for each in function.decorator_list)


def unpacked(value: ast.expr, target: ast.expr) -> list[tuple[ast.expr, ast.expr]]:
    if isinstance(value, ast.Tuple) and isinstance(target, ast.Tuple):
        return list(zip(value.elts, target.elts, strict=False))
    return [(value, target)]


def timed(function: Function) -> set[ast.AST]:
    """The readings of a real clock in a function, and the uses of names whose values derive from them."""
    found: set[ast.AST] = set(calls(function, STOPWATCH))
    if len(wall := calls(function, WALL_CLOCK)) > 1:  # a single reading is a date, not a duration
        found.update(wall)
    if has_real_loop(function):
        found.update(calls(function, LOOP_CLOCK))
    if not found:
        return found
    flows = [pair for each in inside(function, ast.Assign) for pair in unpacked(each.value, each.targets[0])]
    flows += [(each.value, each.target) for each in inside(function, ast.AugAssign | ast.NamedExpr)]
    flows += [(each, each.func) for each in calls(function, re.compile(r"\w+\.append"))]
    flows += [(end, ast.Name(each.name)) for each in inside(function, Function) for end in inside(each, ast.Return)]
    size = 0
    while size != (size := len(found)):
        targets = [target for value, target in flows if found.intersection(ast.walk(value))]
        names = {name.id for target in targets for name in inside(target, ast.Name)}
        found.update(name for name in inside(function, ast.Name) if name.id in names)
    return found


def violations(function: Function) -> Iterator[str]:
    times = timed(function)
    compared = {each for each in inside(function, ast.Compare) if times.intersection(ast.walk(each))}
    blocks = [each for each in inside(function, ast.AsyncWith) if calls(each.items[0], TIMEOUT)]
    limited = {loop for block in blocks for loop in inside(block, ast.While)}
    for loop in inside(function, ast.While):
        # A loop whose whole condition is the clock applies load for a period, and one that does more than sleep drives
        # the test. Neither is polling.
        has_deadline = compared.intersection(ast.walk(loop)) - {loop.test}
        only_waits = loop in limited and (len(loop.body) == 1 or isinstance(loop.test, ast.Constant))
        if (has_deadline or only_waits) and calls(loop, SLEEP):
            yield POLLING
    if any(compared.intersection(ast.walk(each.test)) for each in inside(function, ast.Assert)):
        yield ELAPSED


def findings(source: str) -> Iterator[tuple[str, str]]:
    if not CANDIDATE.search(source):
        return
    lines = source.split("\n")
    for top in ast.parse(source).body:
        for node in top.body if isinstance(top, ast.ClassDef) else [top]:
            if isinstance(node, Function) and any(map(CANDIDATE.search, lines[node.lineno - 1 : node.end_lineno])):
                yield from ((node.name, violation) for violation in violations(node))


def test_no_test_asserts_on_real_time_or_has_its_own_polling_loop() -> None:
    paths = (
        set(TESTS.rglob("*.py"))
        - set(TESTS.glob("bench/*.py"))
        - {TESTS / "support/waiting.py", TESTS / "support/bench.py"}
    )
    found = [(path.relative_to(TESTS), *finding) for path in sorted(paths) for finding in findings(path.read_text())]
    new = [f"{path}::{name} {violation}" for path, name, violation in found if f"{path.name}::{name}" not in ALLOWED]
    assert not new, "\n".join([*new, "", __doc__])
    assert not ALLOWED - {f"{path.name}::{name}" for path, name, _ in found}, "these need no exception"


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("assert time.monotonic() - began < 5", [ELAPSED]),
        ("took = time.perf_counter() - began; runs.append(took); assert max(runs) < 5", [ELAPSED]),
        ("began = time.time(); assert time.time() - began < 5", [ELAPSED]),
        ("assert loop.time() - began == pytest.approx(5)", [ELAPSED]),
        ("while not ready() and time.monotonic() < end: time.sleep(1)", [POLLING]),
        ("async with asyncio.timeout(5):\n  while not ready(): await asyncio.sleep(1)", [POLLING]),
        ("while time.monotonic() < end: send(); time.sleep(1)", []),
        ("print(time.monotonic() - began); assert time.process_time() - cpu < 5", []),
    ],
)
def test_the_check_finds_each_form(body: str, expected: list[str]) -> None:
    assert [violation for _, violation in findings(f"async def test_it():\n {body}")] == expected


def test_the_check_allows_virtual_time() -> None:
    assert not list(findings("@simulated\nasync def test_it():\n assert loop.time() < 5"))
