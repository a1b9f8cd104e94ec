"""The placeholders of a batch's command, against GNU parallel and a real shell."""

import contextlib
import shutil
import subprocess

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.batch.core import placeholders
from cloudless.batch.core.invocation import Invoker
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument
from cloudless.testing.missing import require_program

PATHS = ["a.jpg", "d/a.b.c", "d.x/a", "/a.txt", "a", ".hidden", "d/.rc.old", "d/e/f g.tar.gz", "a.", "./a.b"]
HOSTILE = [
    "$(touch x)",
    "`touch x`",
    "a'; touch x; '",
    'a"; touch x; "',
    "a  b",
    "*",
    "{}",
    "{/}",
    "\\",
    "a\nb",
    "$HOME",
]


def invoked(command, text, number=1):
    return Invoker(BatchCommand(command=tuple(command))).invocation(text, (), number)


def output(command, text, directory):
    words, variables = invoked(command, text)
    done = subprocess.run(
        words,
        env=variables | {"PATH": "/usr/bin:/bin"},
        cwd=directory,
        capture_output=True,
        check=True,
    )
    return done.stdout.decode()


@pytest.mark.slow
def test_each_placeholder_has_the_value_that_gnu_parallel_gives_it(tmp_path):
    require_program("parallel")
    names = [each for each in placeholders.VARIABLES if each != "{%}"]
    command = [shutil.which("parallel"), "--will-cite", "-k", "printf", "'%s|'", *names, "';'", ":::", *PATHS]
    theirs = subprocess.run(
        command, env={"HOME": str(tmp_path), "PATH": "/usr/bin:/bin"}, capture_output=True, check=True
    )
    ours = ["".join(f"{each}|" for each in invoked(names, path, at + 1).words) for at, path in enumerate(PATHS)]
    assert theirs.stdout.decode().split(";|")[:-1] == ours


@pytest.mark.parametrize(
    "command",
    [
        ["printf", "[%s]", "{}"],
        ["printf", "[%s]"],
        ["printf '[%s]'"],
        ["# it's a comment\n: $(( (1) + 1 )); printf '[%s]' {} | sed 's/^$//'"],
        ['sh -c \'printf "[%s]" "$1"\' sh {}'],
        ["printf '[%s]' {}"],
        ["sh", "-c", 'printf "[%s]" "{}"'],
        ["bash", "-ec", "printf %s '[{}]'"],
        ["env", "A=b", "sh", "-c", 'printf %s "$(printf "[%s]" {})"'],
        ["sh", "-c", "(printf \\[; printf %s {}); printf ']'"],
    ],
)
def test_an_input_stays_one_piece_of_text(command, tmp_path):
    assert [output(command, text, tmp_path) for text in HOSTILE] == [f"[{text}]" for text in HOSTILE]
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    "command",
    [
        ['sh -c "echo {}"'],
        ['echo a | xargs bash -ec "echo {}"'],
        ['echo "$(sh -c "echo {}")"'],
        ["echo `sh -c 'echo {}'`"],
        ["echo $(( ({} + 1) - 1 ))"],
        ["bash", "-c", "(( n = {} )); echo $n"],
        ["bash", "-c", "[[ {} -eq 7 ]] && echo 7"],
        ["eval echo {}"],
        ['sh -c "echo $(basename {})"'],
        ["cat <<EOF\n{}\nEOF"],
        ["cat <<'EOF'\n{}\nEOF"],
        ["python3 -c 'print(\"{}\")' | cat"],
        ["awk", "BEGIN { print {} }"],
        ["awk 'BEGIN { print {} }' | cat"],
    ],
)
def test_where_an_input_would_be_evaluated_only_a_plain_one_is_accepted(command, tmp_path):
    assert output(command, "7", tmp_path) == "7\n"
    for text in ("a[$(touch x)]", "a b", '"'):
        with pytest.raises(InvalidArgument, match="could run as code"):
            output(command, text, tmp_path)


@given(st.lists(st.sampled_from(["'", '"', "\\", "$(", "(", ")", "{}", "{/.}", "${#}", " ", "a", "`"]), max_size=12))
def test_no_script_gets_an_input_into_its_text(pieces):
    with contextlib.suppress(InvalidArgument):
        assert "MARK;" not in invoked(["sh", "-c", "".join(pieces), "{}"], "MARK;").words[2]


@pytest.mark.parametrize(
    ("command", "cause"),
    [
        (["python3", "-c", "print({})"], "could run as code"),
        (["echo", "{1}"], "not supported"),
        ([], "needs a command"),
    ],
)
def test_a_command_that_cannot_be_filled_safely_is_refused(command, cause):
    with pytest.raises(InvalidArgument, match=cause):
        invoked(command, "a")


def test_braces_of_other_programs_stay():
    assert invoked(["awk", "{print $1}"], "a").words == ["awk", "{print $1}", "a"]
    assert invoked(['grep -E "a{1}" {}'], "a").words == ["sh", "-c", 'grep -E "a{1}" "$CLOUDLESS_ITEM"']
