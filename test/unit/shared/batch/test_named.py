"""What a command names, and what a node that is not the user's own is told."""

import os
from pathlib import Path

import pytest

from cloudless.batch.core.artifacts import Span
from cloudless.batch.core.facts import CONTENT, ENTRY, LISTING, TREE, Facts, Question
from cloudless.batch.core.invocation import Invoker
from cloudless.batch.files import access, answers, named, view
from cloudless.batch.files.contents import Catalogue
from cloudless.batch.items.inputs import Input, inputs_of
from cloudless.core.spec import BatchCommand
from cloudless.errors import InvalidArgument


@pytest.fixture
def files(tmp_path, monkeypatch):
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")
    monkeypatch.setenv("HOME", str(tmp_path))

    def write(texts):
        for name, text in (texts if isinstance(texts, dict) else dict.fromkeys(texts, "1")).items():
            Path(name).parent.mkdir(parents=True, exist_ok=True)
            Path(name).write_text(text, newline="")

    return write


def command(*words, include=()):
    return named.command_of(words, (), include, view.Visibility(["excluded"]))


def sent_by(*words, **options):
    return sorted(map(os.path.relpath, command(*words, **options).named.files))


def test_a_script_takes_its_modules_and_the_named_files_along_and_nothing_else(files):
    files({"t/run.py": "import os, a\nfrom p.x import y\nopen('data')", "t/a.py": "import b"})
    files(["t/b.py", "t/unused.py", "t/p/__init__.py", "t/p/.env", "c.json", "data", "m/w", "m/.git/x", "excluded"])
    found = sent_by("python", "t/run.py", "--config=./c.json", "excluded", "{}", include=["m"])
    assert found == ["c.json", "m/w", "t/a.py", "t/b.py", "t/p/__init__.py", "t/run.py"]
    assert command("./t/run.py").words == ("python3", "./t/run.py")
    assert sent_by("cd t; python3 -um t.a {} < data > c.json")[0] == "data"
    with pytest.raises(InvalidArgument, match=r"script rnu\.py does not exist"):
        command("python", "rnu.py")


@pytest.mark.parametrize("words", [["./job"], ["sh", "job.sh"], ["bash job.sh {} | sort"]])
def test_a_shell_script_with_windows_line_ends_is_refused(files, words):
    files({"job": "#!/bin/sh\r\necho\r\n", "job.sh": "echo\r\n"})
    with pytest.raises(InvalidArgument, match="CRLF"):
        command(*words)


def test_an_installed_program_is_found_by_its_name_and_a_download_need_not_be_executable(files):
    files({".venv/bin/python": "", "plot": "#!/usr/bin/Rscript --vanilla\n", "job": "echo", "a.py": ""})
    assert command(".venv/bin/python", "a.py").words == ("python", "a.py")
    assert command("/usr/bin/convert").words == ("convert",)
    assert [command(name).words for name in ("./plot", "./job")] == [
        ("Rscript", "--vanilla", "./plot"),
        ("sh", "./job"),
    ]


def test_an_item_gets_the_files_that_its_values_name_but_a_line_of_text_no_private_one(files):
    files(["a.fq", "a_2.fq", "a.json", "a.out", "d/x", "d/.env", ".env", "../diary"])

    def own(script, item):
        finder = named.Finder(Invoker(BatchCommand((script,))), command(script), view.Visibility(()))
        return sorted(map(os.path.relpath, finder.own(item).files))

    assert own("cat {} {.}.json >{.}.out", inputs_of([Path("a.fq")])[0]) == ["a.fq", "a.json"]
    assert own("cat {}_2.fq", Input("a", "a", 1)) == ["a_2.fq"]
    assert [own("wc -l {}", Input(line, "a", 1)) for line in ("a.fq", ".env", "../diary")] == [["a.fq"], [], []]
    assert own("ls -l {}", Input("", "a", 1, rows=(("a_2.fq", "d", ".", "..", "7"),))) == ["a_2.fq", "d/x"]


class Client:
    def __init__(self, *words, has_own=False):
        project, self.access = view.opened([command(*words).named], view.Visibility(["excluded"]), Catalogue())
        self.access.has_own, self.questions = has_own, []
        supply = lambda group, content: Span.supplied(group, content.size, content.digest)  # noqa: E731
        self.answers = answers.Answers(project, self.access, supply)

    def ask(self, kind, path, *, is_own=False, says=None):
        question = Question(kind, path if path[0] == "/" else os.path.abspath(path)).encode()
        if (told := self.answers.answer(question, is_own=is_own)) is None:
            self.access.ask_user(lambda text: self.questions.append(text) or says)
            told = self.answers.answer(question, is_own=is_own)
        return told and Facts.decode(told)

    def reads(self, path, **options):
        return bool((told := self.ask(CONTENT, path, **options)) and told.data)


def test_a_lent_node_sees_the_projects_names_and_reads_what_is_named(files):
    files(["named", "other", ".git/config", "conf/a", "conf/.key", "../diary", "../.ssh/key", "excluded"])
    Path("conf/deploy").symlink_to("../../.ssh")
    client = Client("cat", "named", "conf", ".", "..", "~/")
    assert sorted(client.ask(LISTING, ".").listings[os.getcwd()]) == [".git", "conf", "named", "other"]
    assert client.ask(LISTING, "..").refusal.code == client.ask(TREE, "/").refusal.code == "FileNotSent"
    assert not client.ask(ENTRY, "../diary").listings
    assert [client.reads(path) for path in ("named", "conf/a")] == [True, True]
    private = (
        "other",
        ".git/config",
        "conf/.key",
        "../diary",
        "conf/deploy",
        "conf/deploy/key",
        f"{os.getcwd()}/conf/../other",
    )
    assert [path for path in private if client.reads(path)] == []
    assert not client.ask(LISTING, "conf/deploy").listings[os.path.abspath("conf/deploy")]
    assert [client.reads(path, is_own=True) for path in ("../diary", "excluded", "/etc/passwd")] == [True, False, False]


def test_a_lent_node_gets_a_visible_file_once_an_own_machine_has_read_it(files, monkeypatch):
    files(["table", ".env", "../diary"])
    client = Client("true", has_own=True)
    assert client.ask(CONTENT, "table") is None
    monkeypatch.setattr(access, "OWN_READ_S", 0)
    assert client.ask(CONTENT, "table").refusal.code == "FileNotSent"
    assert all(client.reads(path, is_own=True) for path in ("table", ".env", "../diary"))
    for_all, for_own = map(Facts.decode, client.answers.left_behind().values())
    assert (len(for_all.data), len(for_own.data)) == (1, 2)
    assert [client.reads(path) for path in ("table", ".env", "../diary")] == [True, False, False]


def test_one_answer_covers_the_visible_files_of_a_directory_but_never_the_home(files):
    files(["../data/a", "../data/b", "../data/.key", "../diary", "../letter"])
    client = Client("true")
    assert [client.reads("../data/a", says=True), client.reads("../data/b"), client.reads("../diary", says=True)] == [
        True
    ] * 3
    assert [client.reads("../data/.key"), client.reads("../letter"), client.reads("../letter", says=True)] == [
        False
    ] * 3
    assert len(client.questions) == 4


def test_a_long_directory_is_listed_only_when_an_item_asks_for_that(files, monkeypatch):
    monkeypatch.setattr(answers, "_LISTED_WHOLE_MAX", 2)
    files(["a", "b", "c"])
    client = Client("true")
    assert not client.answers.for_all(named.NOTHING).listings
    assert not client.ask(ENTRY, "a").listings
    assert [entry.size for entry in client.ask(LISTING, ".").listings[os.getcwd()].values()] == [-1] * 3


@pytest.mark.parametrize("text", ["", "[]", '["content", 1]', '["content", ""]', '["other", "/"]', "[" * 9999])
def test_a_malformed_question_is_refused(files, text):
    assert Facts.decode(Client("true").answers.answer(text, is_own=True)).refusal is not None
