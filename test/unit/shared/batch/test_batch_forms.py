"""Lists of values, groups, blocks, halting and the order of outputs."""

import contextlib
import csv
import io
import random
import shutil
import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.batch import halting
from cloudless.batch.core import value_lists
from cloudless.batch.core.invocation import Invoker
from cloudless.batch.items import blocks, groups, inputs
from cloudless.batch.model import MapResult, MapSummary, Observer
from cloudless.batch.outputs.printing import Printer
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument
from cloudless.testing.gnu_parallel import parallel
from cloudless.testing.soak import repetitions

HOSTILE = ("$(touch x)", "`touch x`", "a'; touch x; '", 'a"; touch x; "', "a  b", "*", "{1}", "\\", "a\nb", "", "touch")
EACH = "".join(f"[{value}]" for value in HOSTILE)


@pytest.mark.parametrize(
    ("form", "command", "expected"),
    [
        ("list", ["printf", "[%s]"], EACH),
        ("list", ["printf '[%s]' {}"], EACH),
        ("list", ["printf '[%s]' \"{}\""], f"[{' '.join(HOSTILE)}]"),
        ("list", ["printf %s '[{-1}]' \"[{3}]\" {99} [{first}]"], f"[touch][{HOSTILE[2]}][{HOSTILE[0]}]"),
        ("context", ["printf", "%s", "[{}]"], EACH),
        ("context", ["printf %s '[{}]';"], EACH),
        ("context", ['printf %s "$(printf %s "[{}]")"'], EACH),
        ("context", ["bash", "-c", 'printf "[%s]" "$@"', "-", "{}"], EACH),
    ],
)
def test_each_value_of_a_list_stays_one_piece_of_text(form, command, expected, tmp_path):
    invoker, rows = Invoker(BatchCommand(command=tuple(command), form=form, columns=("first",))), [HOSTILE]
    words, variables = invoker.invocation("", rows, 1)
    for arguments, names in ((words, variables), (invoker.spelled("", rows, 1), {})):
        done = subprocess.run(
            arguments, env={**names, "PATH": "/usr/bin:/bin"}, cwd=tmp_path, capture_output=True, check=True
        )
        assert done.stdout.decode() == expected
    assert not list(tmp_path.iterdir())


@given(
    st.lists(
        st.sampled_from(["'", '"', "\\", "$(", "$((", ")", "{}", "{2/}", "{-1}", "{3}", " ", ";", "`", "#"]),
        max_size=12,
    ),
    st.sampled_from(value_lists.FORMS),
)
def test_no_script_gets_a_value_into_its_text(pieces, form):
    with contextlib.suppress(InvalidArgument):
        invoker = Invoker(BatchCommand(command=("sh", "-c", "".join(pieces)), form=form))
        script = invoker.invocation("", [("a", "MARK;")], 1).words[2]
        assert "MARK;" not in script
        assert "\0" not in script


def test_different_values_have_different_names_whatever_their_order():
    rows = [("a b",), ("a", "b"), ("a,b",), ("a/b",), ("", ""), ("",), ("..",), ("x" * 300, "1"), ("x" * 300, "2")]
    names = [inputs.inputs_of([inputs.Values((row,))])[0].name for row in rows]
    assert len(set(names)) == len(rows)
    assert not [name for name in names if "/" in name or name[0] == "." or len(name) > 200]


def rows_of(text):
    return [(each,) for each in text]


def spread(text, slots, earlier=""):
    found = groups.spread(rows_of(text), lambda: slots, [tuple(rows_of(each)) for each in earlier.split()])
    return " ".join("".join(row[0] for row in group) for group in found)


@pytest.mark.parametrize(
    ("text", "slots", "earlier", "expected"),
    [
        ("abcdefg", 3, "", "abc def g"),
        ("abcdefg", 7, "abc def g", "abc def g"),
        ("abxcdefgy", 2, "abc def g", "abc x def g y"),
        ("acdefg", 2, "abc def g", "a c def g"),
        ("aaa", 1, "aa aa", "aa a"),
    ],
)
def test_groups_follow_the_slots_at_first_and_then_stay(text, slots, earlier, expected):
    assert spread(text, slots, earlier) == expected


@pytest.mark.parametrize("value", ["a", "é" * 200])
def test_spread_groups_fit_into_an_item_and_its_script(value):
    found = groups.spread([(value,)] * 2500, lambda: 1, [])
    assert sum(map(len, found)) == 2500
    invoker = Invoker(BatchCommand(command=("cat {} | wc {//} {/.}",), form="context"))
    for item in inputs.inputs_of(map(inputs.Values, found)):
        invoker.check(item.text, item.rows)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(repetitions(100)))
def test_blocks_are_those_of_gnu_parallel(seed, tmp_path):
    chance = random.Random(seed)
    lines = [chance.choice(">xy") + "z" * chance.choice((0, 3, 8, 8, 70)) + "\n" for _ in range(chance.randint(3, 30))]
    (path := tmp_path / "data").write_text("".join(lines)[: chance.choice((None, -1))])
    size, records, header = chance.choice((10, 20, 50, 200)), chance.choice((0, 0, 1, 4)), chance.choice((0, 0, 1, 2))
    start = chance.choice(("", "", ">"))
    flags = ["--block", str(size), *["-N", str(records)] * bool(records), *["--header", str(header)] * bool(header)]
    flags += ["--recstart", start] * bool(start)
    theirs = parallel("--pipe", "-k", *flags, "cat; echo '|'", stdin=path.read_bytes()).stdout.split(b"|\n")[:-1]
    ours = blocks.blocks_of(path, blocks.Splitting(size, records, header, b"" if start else b"\n", start.encode()))
    assert [each.header + path.read_bytes()[each.offset :][: each.size] for each in ours] == theirs, flags


@given(
    st.lists(st.lists(st.text('a",\n', max_size=4), min_size=2, max_size=2), min_size=2, max_size=6),
    st.sampled_from([(1, 0), (9, 0), (1, 1), (1, 2)]),
)
def test_no_block_is_cut_inside_a_quoted_cell(tmp_path_factory, rows, sizes):
    with (path := tmp_path_factory.getbasetemp() / "table.csv").open("w", newline="") as file:
        csv.writer(file).writerows(rows)
    found = blocks.blocks_of(path, blocks.Splitting(*sizes, header_lines=1, reads_quotes=True))
    texts = [(each.header + path.read_bytes()[each.offset :][: each.size]).decode() for each in found]
    tables = [list(csv.reader(io.StringIO(text, newline=""), strict=True)) for text in texts]
    assert [table[0] for table in tables] == rows[:1] * len(tables)
    assert [row for table in tables for row in table[1:]] == rows[1:]
    assert not sizes[1] or {len(table) - 1 for table in tables[:-1]} <= {sizes[1]}


def test_the_quotes_of_other_text_join_no_lines(tmp_path):
    (path := tmp_path / "data").write_text('a 5" disk\n{"a":"x,","b":"\\""}\n"Well, he\nsaid "so".\n')
    assert len(blocks.blocks_of(path, blocks.Splitting(records=1, reads_quotes=True))) == 4


def failures(numbers, error="it exited with status 1", code="ExitStatus", line="cannot open {0}.jpg at 0x7f{0}"):
    names = {number: "abcdefghijklmnopqrstuvwxyz"[number] * 3 for number in numbers}
    return [
        MapResult(f"in/{name}.jpg", error=error, code=code, last_lines=(line.format(name),), number=number)
        for number, name in names.items()
    ]


@pytest.mark.parametrize(
    ("failed", "others", "without_stderr", "stops"),
    [
        (failures(range(1, 11)), {}, (), True),
        (failures(range(1, 11), "it exited with status 139"), {}, range(99), True),
        (failures(range(1, 11)), {}, range(99), False),
        (failures(range(2, 22)), {}, (), False),
        (failures(range(1, 11)), {"succeeded": 1}, (), False),
        (failures(range(1, 11)), {"earlier": 1}, (), False),
        (failures(range(1, 10)) + failures([10], line="other"), {}, (), False),
        (failures(range(1, 11), code="InputMissing"), {}, (), False),
    ],
)
def test_a_batch_stops_if_its_first_inputs_all_fail_alike(failed, others, without_stderr, stops):
    summary = MapSummary("b", 50, failed=failed, **others)
    assert bool(halting.cause_without_policy(summary, set(without_stderr))) == stops


def test_sizes_are_those_of_gnu_parallel():
    assert list(map(blocks.parse_size, ("7", "1k", "1K", "1ki", "1.5m", "2M"))) == [
        7,
        1000,
        1024,
        1024,
        1_500_000,
        2**21,
    ]


def test_an_endless_stream_leaves_half_of_the_disk(monkeypatch):
    monkeypatch.setattr(shutil, "disk_usage", lambda path, real=shutil.disk_usage: real(path)._replace(free=2**22))
    with pytest.raises(InvalidArgument, match="TMPDIR"), blocks.spooled(io.BytesIO(bytes(3 * 2**20))):
        pass


@pytest.mark.slow
@pytest.mark.parametrize("statuses", ["0 7 0 5 3 0 0 2", "4 4 0 0", "0 0 0", "3 3 3"])
@pytest.mark.parametrize(
    "text", ["2", "soon,fail=2", "now,fail=30%", "90%", "now,success=1", "soon,success=50%", "now,done=1", "now,done=3"]
)
def test_a_batch_halts_where_gnu_parallel_does_and_with_its_status(text, statuses):
    theirs = parallel("-j1", "--halt", text, "echo; exit {}", ":::", *statuses.split())
    policy, summary = halting.policy_of(text), MapSummary("b", len(statuses.split()))
    for status in statuses.split():
        if not policy.cause(summary):
            summary.succeeded += status == "0"
            summary.failed += [MapResult("", error=f"it exited with status {status}")] * (status != "0")
    status = theirs.returncode if summary.failed else 0  # with done=3, GNU parallel 20221122 reports 101 failures
    assert (summary.total - summary.pending, policy.exit_status(summary)) == (len(theirs.stdout), status)


def test_outputs_wait_for_earlier_ones_and_none_is_lost_when_the_batch_ends_early():
    shown = []
    printer = Printer(Observer(), shown.append, None, keeps_order=True, tags=False)
    printer.planned(inputs.inputs_of("abcde"), [1, 2, 3, 4, 5])
    for number, expected in ((2, b""), (5, b""), (1, b"12"), (4, b"12")):
        printer.result(MapResult("", stdout=b"%d" % number, number=number))
        assert b"".join(shown) == expected
    printer.close()
    assert b"".join(shown) == b"1245"


def test_tags_precede_each_line_of_new_and_earlier_results(tmp_path):
    shown, long = [], b"x" * 3 * 2**20
    items = inputs.inputs_of([inputs.Values((("a", "1"),)), "b"])
    for item, data in zip(items, (b"one\n\n", long + b"\nend"), strict=True):
        (tmp_path / item.name).mkdir()
        (tmp_path / item.name / "stdout").write_bytes(data)
    with contextlib.closing(Printer(Observer(), shown.append, tmp_path, keeps_order=True, tags=True)) as printer:
        printer.planned(items, [1])
        printer.result(MapResult("", directory=tmp_path / items[0].name, number=1))
    assert b"".join(shown) == b"a 1\tone\na 1\t\nb\t" + long + b"\nb\tend"
