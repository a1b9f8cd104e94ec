"""The forms of GNU parallel on the command line of `map`, without a fabric."""

import contextlib
import io
import json
import random
import shlex
import sys
from pathlib import Path

import pytest

from cloudless.ctl.app import App
from cloudless.ctl.arguments import variables
from cloudless.ctl.main import run
from cloudless.errors import InvalidArgument
from cloudless.testing.gnu_parallel import form_of, parallel, word_of
from cloudless.testing.soak import repetitions

VALUES = ["a", "b c", "d/e.f.txt", "/g.h", "it's", "$(id)", "*", "é", "7", 'q"r', "{}", "{1}", "-x"]


@pytest.fixture
def dry(tmp_path, monkeypatch, capsys):
    """Returns the words of each command, or nothing after a refusal, and the messages."""
    monkeypatch.chdir(tmp_path)

    def call(*arguments, stdin=b"", status=0):
        monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BytesIO(stdin)))
        environment = {"CLOUDLESS_CONFIG": str(tmp_path / "none"), "XDG_CACHE_HOME": str(tmp_path / "cache")}
        with contextlib.closing(App(environment=environment)) as app:
            code = run(["map", "--dry-run", "-o", "json", *arguments], app)
        out, said = capsys.readouterr()
        assert code == status, said
        return [] if status else json.loads(out)["commands"], said + out * bool(status)

    return call


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(repetitions(300)))
def test_a_generated_form_gives_the_commands_of_gnu_parallel(dry, seed):
    chance = random.Random(seed)
    form = form_of(chance, VALUES)
    for name, text in form.lists.items():
        Path(name).write_text(text)
    words = ["echo", *(word_of(chance, form) for _ in range(chance.randint(0, 3)))]
    theirs = parallel("--dry-run", "-k", *form.flags, *words, *form.sources, stdin=form.stdin.encode())
    expected = [shlex.split(line) for line in theirs.stdout.decode().splitlines()]
    assert expected, theirs.stderr
    for command in (["--", *words], ["--", " ".join(words)]):
        ours, _ = dry(*form.flags, *command, *form.sources, stdin=form.stdin.encode())
        assert list(map(shlex.split, ours)) == expected, shlex.join([*form.flags, *command, *form.sources])


@pytest.mark.parametrize(
    ("line", "commands"),
    [
        ("echo {2}-{1} ::: a b ::: c", ["echo c-a", "echo c-b"]),
        ("echo {} '>' {.}.out ::: 'a b.c'", ["echo 'a b.c' > 'a b'.out"]),
        ("A=1 env ::: b", ["A=1 env b"]),
        ("-n2 echo ::: a b c", ["echo a b", "echo c"]),
        ("-n 2 -- echo ::: a b c", ["echo a b", "echo c"]),
        ("-n team -- 'sleep 1; echo' {} ::: a", ["sleep 1; echo a"]),
        ("-- echo ::: 'a\nb' ''", ["echo a", "echo b", "echo ''"]),
        ("-- 'echo ${1} {1}' ::: a", ["echo ${1} a"]),
        ("-X -j1 -- 'echo <{}; echo \"x {}\"' ::: a b", ['echo <a <b; echo "x a b"']),
        ("*.wav -- convert {1} {2} ::: 9 8", ["convert s.wav 9", "convert s.wav 8"]),
        ("s.wav -k --tag -- echo a{1} {}", ["echo 'a{1}' s.wav"]),
        ("s.wav -- echo :::+", ["echo :::+ s.wav"]),
        ("-a s.wav echo {2}{1} ::: x", ["echo x1", "echo x2"]),
        ("--pipe -a s.wav --recend '' --block 3 wc {#}", ["wc 1", "wc 2"]),
        ("s.wav --pipe --recend '' --block 1 -- wc {#}", ["wc 1", "wc 2", "wc 3", "wc 4"]),
        ("echo ::::+ s.wav s.wav", ["echo 1 1", "echo 2 2"]),
        ("-- 'sed 1d {} > $d/{#}' ::: 'a b'", ["sed 1d 'a b' > $d/1"]),
        ("s.wav --pipe -N1 -- wc -l {#}", ["wc -l 1", "wc -l 2"]),
    ],
)
def test_a_line_gives_its_commands(dry, line, commands):
    Path("s.wav").write_text("1\n2\n")
    assert dry(*shlex.split(line)) == (commands, "")
    assert [each.name for each in Path().iterdir()] == ["s.wav"]


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_a_table_is_read_as_a_spreadsheet_saves_it(dry, encoding, end):
    Path("t.csv").write_bytes(end.join(["first name, year", "Ada, 1815", "", ""]).encode(encoding))
    line = "--colsep , --header : -- echo {year} '{first name}' :::: t.csv"
    assert dry(*shlex.split(line)) == (["echo 1815 Ada"], "")


@pytest.mark.parametrize("separator", [",", ";", r"\t", r"\|"])
def test_a_table_is_read_as_csv(dry, separator):
    text = '\n"name",size,note\n"a, ""b""\n\nc", 5" ,\n,,\nd\n'.replace(",", separator[-1].replace("t", "\t"))
    commands, _ = dry("--colsep", separator, "--header", ":", "--", "echo", "{name}", "{size}", stdin=text.encode())
    first = f'a{separator[-1].replace("t", chr(9))} "b"\n\nc'
    assert list(map(shlex.split, commands)) == [["echo", first, '5"'], ["echo", "d", ""]]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("name;size\na;1\n", "no column is named name; the header has 'name;size'"),
        ("Stock,\nname,size\na,1\n", "check --colsep and the first line"),
        ("Stock\nname,size\na,1\n", "line 2 has 2 cells"),
        ("NAME,SIZE\na,1\n", "write {NAME}"),
        ("name,name\na,1\n", "2 columns are named name"),
        ('name,size\n"a\nb",1\n"c,2\nd,3\n', "line 4 is not CSV"),
    ],
)
def test_a_table_that_would_be_misread_is_refused(dry, text, cause):
    assert cause in dry("--colsep", ",", "--header", ":", "--", "echo", "{name}", stdin=text.encode(), status=2)[1]


def test_a_directory_keeps_the_slash_of_its_pattern(dry):
    Path("d").mkdir()
    assert dry("*/", "--", "cat", "{}file") == (["cat d/file"], "")


@pytest.mark.parametrize(
    ("line", "part"),
    [
        ("-- echo {} {..}", "{..}"),
        ("-- echo {1+/} ::: a", "{1+/}"),
        ("-- echo {} '{= $_++ =}'", "{= $_++ =}"),
        ("-- echo {} {%.gz}", "{%.gz}"),
        ("-- echo {} {1}", "{1}"),
        ("--header : -- awk {print} ::: city a", "{print}"),
        ("-- echo '>' out ::: a", ">"),
        ("-- echo {} '|' wc", "|"),
    ],
)
def test_what_would_stay_text_is_refused_unless_it_is_literal(dry, line, part):
    assert f"--literal {shlex.quote(part)}" in dry(*shlex.split(line), stdin=b"a\n", status=2)[1]
    (command,), said = dry("--literal", part, *shlex.split(line), stdin=b"a\n")
    assert (part in shlex.split(command), said) == (True, "")


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("--joblog log echo ::: a", "lacks the option --joblog"),
        ("--line-buffer -- echo", "lacks the option --line-buffer"),
        ("--pipe-part -a s.wav cat", "map FILE --pipe"),
        ("-I@@ echo @@ ::: a", "lacks the option -I"),
        ("s.wav grep --color x", "write the command after --"),
        ("::: ls", "the command is missing"),
        ("-- echo {1}", "needs :::"),
        ("-- echo '{= s/a/b/ =}' ::: a", "lacks the placeholder"),
        ("-- grep -E '[0-9]{4}' ::: a", "write {4,4}"),
        (". --pipe -- cat", "is a directory"),
        ("--undo -- cat", "takes no inputs"),
        ("--colsep '|' -- echo", "regular expression"),
        ("--colsep '(' -- echo", "regular expression"),
        ("s.wav --colsep , -- echo", ":::: s.wav"),
        ("--header '.*' -- echo", "pattern is not supported"),
        ("--block 1M -- echo", "need --pipe"),
        ("--pipe --block much -- cat", "not a size"),
        ("--pipe -- cat ::: a", "takes no values"),
        ("--halt now -- echo", "now,fail=1"),
        ("--halt 1 --detach -- echo", "exclude each other"),
        ("-- echo :::: missing", "cannot read missing"),
        ("missing -N2 -- echo", "cannot read missing"),
        ("-- echo" + " ::: 0 1 2 3 4 5 6 7 8 9" * 20, "at most 1,000,000"),
        ("-N 20000 -- echo" + " ::: 0 1 2 3 4 5 6 7 8 9" * 4, "fewer with -N"),
        ("-- python3 -c 'print({2})' ::: a", "could run as code"),
        ("-- 'echo $(( {2} ))' ::: 1 ::: 'a[$(id)]'", "could run as code"),
        ("-m -j1 -- 'x={}; echo $x' ::: a reboot", "would run as a command"),
    ],
)
def test_a_line_is_refused_with_its_cause(dry, line, cause):
    Path("s.wav").touch()
    assert cause in dry(*shlex.split(line), stdin=b"a\n", status=2)[1]


@pytest.mark.parametrize(
    ("line", "warning"),
    [
        ("-- echo {4} ::: a", "{4} is left empty"),
        ("-- wc {}", ""),
        ("-- cut -d '|' -f 1", ""),
        ("-n 2 -- echo", "-n names a namespace"),
        ("-- 'echo ${x%.gz} ${#x} ${1} {a,b} {} | awk \"{print}\"' ::: a", ""),
    ],
)
def test_what_a_user_may_expect_in_vain_gets_a_warning(dry, line, warning):
    Path("reads").touch()
    _, said = dry(*shlex.split(line), stdin=b"sub:\nreads\n")
    assert warning in said if warning else not said


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("OPTS=crf=20,preset=slow", {"OPTS": "crf=20,preset=slow"}),
        ("SIZES=100,200", {"SIZES": "100,200"}),
        ('JSON={"a":1,"b":"c=d"}', {"JSON": '{"a":1,"b":"c=d"}'}),
        ("SEP=, ", {"SEP": ", "}),
        ("EMPTY=", {"EMPTY": ""}),
        (r"VF=scale\,fps=30", {"VF": "scale,fps=30"}),
        (r"VF=eq(n\,0)", {"VF": r"eq(n\,0)"}),
        ("A = 1", {"A": "1"}),
        ("A=1, b=2", {"A": "1", "b": "2"}),
        ("A=x=1,B=2", {"A": "x=1", "B": "2"}),
    ],
)
def test_a_value_keeps_its_commas_and_a_list_of_variables_is_announced(text, expected):
    notes = []
    assert variables([text], "--env", notes.append) == expected
    assert len(notes) == (len(expected) > 1)


def test_a_variable_without_a_value_is_refused():
    with pytest.raises(InvalidArgument, match="NAME=VALUE"):
        variables(["HOME"], "--env", print)
