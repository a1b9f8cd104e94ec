"""The inputs of a batch, and what goes along with its command."""

from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.batch import hints, packages
from cloudless.batch.inputs import inputs_of, lines_of
from cloudless.batch.model import MapOptions, MapResult
from cloudless.batch.payload import payload_of
from cloudless.errors import InvalidArgument


@pytest.fixture
def files(tmp_path, monkeypatch):
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")

    def write(texts):
        for name, text in texts.items():
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_bytes(text if isinstance(text, bytes) else text.encode())

    return write


@pytest.mark.parametrize("codec", ["utf-8", "utf-8-sig", "utf-16"])
@pytest.mark.parametrize("text", ["a\né b\n", "a\r\né b", "\na\r\r \né b\n\n"])
def test_lines_are_the_same_however_they_were_saved(text, codec):
    assert lines_of(text.encode(codec)) == ["a", "é b"]


@pytest.mark.parametrize(("data", "cause"), [(b"a\n\xe9\n", "line 2 .* not UTF-8"), (b"a\0b\0", "NUL")])
def test_other_lines_are_refused_with_the_cause(data, cause):
    with pytest.raises(InvalidArgument, match=cause):
        lines_of(data)


@given(st.lists(st.text("aA./~2%\n -é", max_size=5) | st.just("x" * 300) | st.just("x" * 301), max_size=8))
def test_each_line_gets_a_directory_of_its_own(texts):
    names = [each.name for each in inputs_of(texts)]
    assert len({each.casefold() for each in names}) == len(texts)
    assert all("/" not in each and each[0] != "." and len(each.encode()) < 255 for each in names)


def test_a_file_keeps_its_path_inside_the_items_directory(files, tmp_path):
    files({"d/a": "", "../b": "", "-n": ""})
    given = [Path("d/a"), Path("./d/../d/a"), tmp_path / "here/d/a", Path("../b"), Path("-n")]
    assert [(each.text, each.name) for each in inputs_of(given)] == [("d/a", "d/a"), ("b", "b"), ("./-n", "-n")]
    for wrong, cause in (("d", "not a regular file"), ("*.jpg", "cannot read")):
        with pytest.raises(InvalidArgument, match=cause):
            inputs_of([Path(wrong)])


def test_a_script_takes_its_modules_and_named_files_along_and_nothing_else(files):
    files({"t/run.py": "import os, a\nfrom p.x import y", "t/a.py": "import b", "t/b.py": "", "t/unused.py": ""})
    files(
        {
            "t/p/__init__.py": "",
            "t/p/table.csv": "",
            "t/p/.env": "",
            "c.json": "",
            ".env": "",
            "m/w": "",
            "m/.git/x": "",
        }
    )
    sent = payload_of(["python", "t/run.py", "--config=./c.json", "/etc/passwd", "{}"], ["m"])
    assert sent.command == ("python", "t/run.py", "--config=c.json", "/etc/passwd", "{}")
    assert sorted(sent.files) == ["c.json", "m/w", "t/a.py", "t/b.py", "t/p/__init__.py", "t/p/table.csv", "t/run.py"]
    assert payload_of(["./t/run.py"], []).command == ("python3", "./t/run.py")
    assert "t/b.py" in payload_of(["python t/a.py {} | sort"], []).files
    with pytest.raises(InvalidArgument, match=r"script rnu\.py does not exist"):
        payload_of(["python", "rnu.py"], [])


@pytest.mark.parametrize(
    ("command", "names"),
    [
        (["sort {} > out.txt"], []),
        (["sort {} | tee out.txt"], []),
        (["grep -c .env {}"], []),
        (["grep", ".env", "{}"], []),
        (["cat {} .aws/a.json out.txt >&2"], ["out.txt"]),
        (["python3 -um h {} | sort"], ["h.py", "i.py"]),
        (["python", "-u", "-m", "h"], ["h.py", "i.py"]),
    ],
)
def test_an_output_or_a_hidden_file_is_not_sent_for_being_named(files, command, names):
    files({"out.txt": "", ".env": "", ".aws/a.json": "", "h.py": "import i", "i.py": ""})
    assert sorted(payload_of(command, []).files) == names
    assert ".env" in payload_of(command, [".env"]).files


@pytest.mark.parametrize("command", [["./job"], ["sh", "job.sh"], ["bash job.sh {} | sort"]])
def test_a_shell_script_with_windows_line_ends_is_refused(files, command):
    files({"job": "#!/bin/sh\r\necho\r\n", "job.sh": "echo\r\n"})
    with pytest.raises(InvalidArgument, match="CRLF"):
        payload_of(command, [])


@pytest.mark.parametrize(
    ("command", "line", "hint"),
    [
        (["ls tpl/ {}"], "ls: cannot access 'tpl/': No such file or directory", "--include tpl/"),
        (["app", "--env-file=.env"], "open .env: no such file", "--include .env"),
        (["sort", "-o", "out.txt"], "sort: open failed: out.txt: Permission denied", "move your own copy"),
        (["python", "-m", "PIL"], "ModuleNotFoundError: No module named 'PIL'", "requirements.txt"),
        (["ls tpl/ {}"], "ls: cannot access 'a'", "runs the failed items again"),
    ],
)
def test_the_hint_names_the_cause_of_a_failure(files, command, line, hint):
    files({"out.txt": "", ".env": "", "tpl/a": ""})
    failed = [MapResult("a", error="it exited with status 1", code="ExitStatus", last_lines=(line,))]
    assert hint in hints.after(failed, payload_of(command, []), MapOptions())


def test_inline_metadata_comes_before_a_requirements_file_and_an_image_has_its_own_packages(files):
    inline = b'\xef\xbb\xbf# /// script\r\n# dependencies = [\r\n#   "a<2", "b",\r\n# ]\r\n# ///\r\n'
    files({"inline.py": inline, "plain.py": "", "requirements.txt": "c\n"})

    def required(script, **options):
        found = packages.requirements_of(Path(script), MapOptions(**options))
        return found and found.text

    assert (required("inline.py"), required("plain.py")) == (b"a<2\nb", b"c\n")
    assert (required("plain.py", image="mine:1"), required("plain.py", requirements=False)) == (None, None)
    assert required("plain.py", image="python:3.12-slim") == b"c\n"
