"""What goes along with the command of a batch, and with each item."""

import os
from pathlib import Path

import pytest

from cloudless.batch import hints
from cloudless.batch.core.invocation import Invoker
from cloudless.batch.files import own_files, paths, payload, trees
from cloudless.batch.files.payload import payload_of
from cloudless.batch.items.inputs import Input, inputs_of
from cloudless.batch.model import MapOptions, MapResult
from cloudless.batch.planning import digest
from cloudless.core.spec import BatchCommand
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


def relative(found):
    return sorted(map(os.path.relpath, found))


def names(sent):
    return relative(sent.tree.files.values())


def sent_by(*command, **options):
    return names(payload_of(command, MapOptions(**options)))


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
    sent = payload_of(["python", "t/run.py", "--config=./c.json", "/etc/passwd", "{}"], MapOptions(include=["m"]))
    assert sent.command == ("python", "t/run.py", "--config=./c.json", "/etc/passwd", "{}")
    assert names(sent) == ["c.json", "m/w", "t/a.py", "t/b.py", "t/p/__init__.py", "t/p/table.csv", "t/run.py"]
    assert payload_of(["./t/run.py"], MapOptions()).command == ("python3", "./t/run.py")
    assert "t/b.py" in sent_by("python t/a.py {} | sort")
    with pytest.raises(InvalidArgument, match=r"script rnu\.py does not exist"):
        payload_of(["python", "rnu.py"], MapOptions())


@pytest.mark.parametrize(
    ("command", "expected"),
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
def test_an_output_or_a_hidden_file_is_not_sent_for_being_named(files, command, expected):
    files({"out.txt": "", ".env": "", ".aws/a.json": "", "h.py": "import i", "i.py": ""})
    assert sent_by(*command) == expected
    assert ".env" in sent_by(*command, include=[".env"])


@pytest.mark.parametrize("command", [["./job"], ["sh", "job.sh"], ["bash job.sh {} | sort"]])
def test_a_shell_script_with_windows_line_ends_is_refused(files, command):
    files({"job": "#!/bin/sh\r\necho\r\n", "job.sh": "echo\r\n"})
    with pytest.raises(InvalidArgument, match="CRLF"):
        payload_of(command, MapOptions())


@pytest.mark.parametrize(
    ("command", "line", "hint"),
    [
        (["cat tpl {}"], "cat: tpl/b: No such file or directory", "--include tpl"),
        (["app", "--env-file=.env"], "open .env: no such file", "--include .env"),
        (["sh", "job"], "mkdir: cannot create directory '/data': Permission denied", "pass it as an argument"),
        (["python", "-m", "PIL"], "ModuleNotFoundError: No module named 'PIL'", "requirements.txt"),
        (["ls tpl/ {}"], "ls: cannot access 'a'", "runs the failed items again"),
    ],
)
def test_the_hint_names_the_cause_of_a_failure(files, command, line, hint):
    files({"out.txt": "", ".env": "", "tpl/a": ""})
    failed = [MapResult("a", error="it exited with status 1", code="ExitStatus", last_lines=(line,))]
    assert hint in hints.after(failed, payload_of(command, MapOptions()), MapOptions())


def test_files_that_a_script_names_go_along_and_the_others_only_as_stand_ins(files):
    script = """import os
open("config.json"); open("report.csv", "w"); open("client_secret.json"); open(".env")
row["private"]; os.path.join("fonts", name); f"{here}/table.txt"; OUTPUT = "done"
"""
    files({"t/run.py": script, "t/table.txt": "1", "fonts/a.ttf": "1", "a.in": "1", "b.in": "1"})
    kept = ["client_secret.json", "done/old", "private/x", "report.csv", "taxes.pdf"]
    files(dict.fromkeys(("config.json", ".env", ".git/config", *kept), "1"))
    sent = payload_of(["python", "t/run.py"], MapOptions(), inputs={os.path.abspath(each) for each in ("a.in", "b.in")})
    assert names(sent) == ["config.json", "fonts/a.ttf", "t/run.py", "t/table.txt"]
    assert relative(sent.tree.stand_ins) == [".env", *kept]


def test_a_shell_script_takes_what_it_sources_and_reads(files):
    script = '. "$(dirname "$0")/lib.sh"\nREF=genome\n# see notes.txt\necho test >old.txt\n'
    script += "case $1 in *) cat f/*;; *.txt) ;; esac"
    files({"bin/go.sh": script, "bin/lib.sh": "grep -f words.txt", "words.txt": "1"})
    files(dict.fromkeys(("genome/a", "notes.txt", "test/x", "old.txt", "f/a"), "1"))
    assert sent_by("sh", "bin/go.sh") == ["bin/go.sh", "bin/lib.sh", "f/a", "genome/a", "words.txt"]


def test_a_named_directory_goes_along_unless_it_is_for_results_or_has_inputs(files):
    files(dict.fromkeys(("run.py", "models/m/w", "out/old", "there/old", "in/a"), "1"))
    command = ["python", "run.py", "--model", "models/m", "out", "--dest=there", "in"]
    assert names(payload_of(command, MapOptions(), inputs={os.path.abspath("in/a")})) == ["models/m/w", "run.py"]
    assert sent_by("grep", "models") == []


def test_include_follows_a_linked_directory_and_survives_a_loop(files):
    files({"../store/w": "1", "m/a": "1"})
    Path("m/linked").symlink_to("../../store")
    Path("m/again").symlink_to(".")
    Path("m/self").symlink_to("self")
    assert sent_by("true", include=["m"]) == ["m/a", "m/linked/w"]


def test_only_so_many_names_go_along_and_an_item_still_finds_its_sidecar(files, monkeypatch):
    monkeypatch.setattr(payload, "LISTED_MAX", 1)
    files(dict.fromkeys(("a.txt", "z.bam", "z.bam.bai", "zz.bam.bai"), "1"))
    inputs = {os.path.abspath("z.bam")}
    sent = payload_of(["view"], MapOptions(), inputs=inputs)
    own = own_files.Finder(Invoker(BatchCommand(sent.command)), sent, inputs, bool).own(inputs_of([Path("z.bam")])[0])
    assert (relative(sent.tree.stand_ins), relative(own.tree.stand_ins)) == (["a.txt"], ["z.bam.bai"])


@pytest.mark.parametrize(
    ("word", "is_mapped"),
    [
        ("@/out", True),
        ("--out=@/new/deeper", True),
        ("-o@/out", True),
        ("sort {} >@/out/{/}", True),
        ("cp {} '@/a b'", True),
        ("/@/out", False),
        ("grep -c @/out {}", False),
        ("sed s@/x/ {}", False),
        ("http://host@/out", False),
        ("/dev/null", False),
        ("/usr/bin/env", False),
        ("/api/v1", False),
    ],
)
def test_an_absolute_path_is_mapped_if_it_is_the_users(files, tmp_path, word, is_mapped):
    expected = word.replace("@", paths.mapped(str(tmp_path)) if is_mapped else str(tmp_path))
    assert paths.with_mapped_paths(word.replace("@", str(tmp_path)), has_image=False) == expected


def test_an_image_keeps_a_path_that_does_not_exist_here(files):
    assert [paths.is_users("/home/app-of-image/run", has_image=each) for each in (False, True)] == [True, False]


def test_an_item_gets_the_files_that_its_values_name_and_a_line_stays_text(files):
    files(
        dict.fromkeys(
            ("a_1.fq", "a_2.fq", "b_2.fq", "a_1.json", "a_1.out", "d/x", "d/.x", "d/.env", "d/id_rsa", "d/.git/config"),
            "1",
        )
    )

    def own(command, item):
        sent = payload_of([command], MapOptions())
        return relative(
            own_files.Finder(Invoker(BatchCommand(sent.command)), sent, (), bool).own(item).tree.files.values()
        )

    assert own("cat {} {.}.json >{.}.out", inputs_of([Path("a_1.fq")])[0]) == ["a_1.fq", "a_1.json"]
    assert own("cat {}_2.fq", Input("a", "a", 1)) == ["a_2.fq"]
    assert own("wc -l {}", Input("a_1.fq", "a", 1)) == []
    assert own("ls -l {}", Input("", "a", 1, rows=(("a_2.fq", "d", ".", "7"),))) == ["a_2.fq", "d/.x", "d/x"]


def test_a_command_has_the_identity_that_release_0_3_gave_it(files):
    """The digest is the one that `Payload.digest` of that release returned for these files."""
    files({"../tools/run.py": "import a", "../tools/a.py": "", "c.json": "{}"})
    sent = payload_of(["python", "../tools/run.py", "--config=./c.json", "{}"], MapOptions())
    assert digest(*sent.identity(trees.digest_of)) == "eefff6be19fe29b7b6e79c65d9bcfb956de15f51501588111293ffdf0a205f08"


def test_a_script_sends_nothing_from_outside_its_project_and_no_key_behind_a_link(files, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    files(dict.fromkeys(("../diary.txt", "../Documents/tax.pdf", "../.ssh/key", "conf/a", "payroll.csv"), "1"))
    Path("conf/deploy").symlink_to("../../.ssh/key")
    files({"go.sh": "cat ~/diary.txt ../diary.txt; tar c ~/Documents conf/", "go.py": "SKIP = ['payroll.csv']"})
    assert (sent_by("sh", "go.sh"), sent_by("python", "go.py")) == (["conf/a", "go.sh"], ["go.py"])
    assert sent_by("cat conf/* {}") == ["conf/a"]
    assert "conf/deploy" in payload_of(["true"], MapOptions(include=["conf"])).warnings[0]


def test_a_pattern_for_the_other_inputs_gets_a_warning(files):
    inputs = {os.path.abspath(each) for each in ("a.txt", "b.txt")}
    assert "only its own inputs" in payload_of(["cat *.txt | wc"], MapOptions(), inputs=inputs).warnings[0]


@pytest.mark.parametrize("command", [["cp", "{}", "done/"], ["mv {} done/{/} && echo"], ["sh", "a.sh"], ["sh", "b.sh"]])
def test_the_destination_of_a_copy_does_not_go_along(files, command):
    files({"done/a": "1", "out/a": "1", "a.sh": 'cp -n "$1" done/\n', "b.sh": "o=out/$(basename $1)"})
    assert {"done/a", "out/a"}.isdisjoint(sent_by(*command))


def test_a_variable_and_an_absolute_path_that_items_lack_get_a_warning(files, monkeypatch):
    monkeypatch.setenv("FACTOR", "9")
    files({"a.sh": f"cp $1 {Path.cwd()}/out; echo ${{FACTOR:-1}} $HOME"})
    path, variable = payload_of(["sh", "a.sh"], MapOptions()).warnings
    assert (f"{Path.cwd()}/out," in path, "variables FACTOR;" in variable) == (True, True)
    assert payload_of(["echo $FACTOR"], MapOptions(env={"FACTOR": "9"})).warnings == []
